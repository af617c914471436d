// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/volume"
)

// versionFile is a committed file of 64 blocks and 100 bytes, whose version no program has read.
type versionFile struct {
	t   *testing.T
	w   *world
	m   *mount
	ino format.Ino
}

const versionFileSize = 64*blockSize + 100

func (w *world) newVersionFile(t *testing.T, m *mount, name string) *versionFile {
	f := &versionFile{t: t, w: w, m: m, ino: m.create(t, name, pattern(versionFileSize, 1)).Ino}
	f.sync()
	return f
}

func (f *versionFile) sync() { ok(f.t, f.m.v().Fsync(root, f.ino)) }

func (f *versionFile) see() uint64 {
	return must[volume.Attr](f.t)(f.m.v().GetVersion(root, f.ino)).DataVersion
}

func (f *versionFile) overwrite(b int) { must[volume.Attr](f.t)(writeBlock(f.m.v(), f.ino, b, 9)) }

// scatter overwrites n blocks that are not neighbours.
func (f *versionFile) scatter(n int) {
	for i := range n {
		f.overwrite(2 * i)
	}
}

// crowd gives a seen file too many extents for a relocation.
func (f *versionFile) crowd() {
	for b := range int64(64) {
		ok(f.t, f.m.v().Fallocate(root, f.ino, volume.FallocKeepSize, (1000+2*b)*blockSize, blockSize))
	}
	f.sync()
	f.see()
}

func (f *versionFile) truncate(size uint64) {
	must[volume.Attr](f.t)(f.m.v().Setattr(root, f.ino, &volume.SetAttr{Valid: volume.SetSize, Size: size}))
}

// places returns the block of the device for each block of the file that has one.
func (f *versionFile) places() map[uint64]format.Blkno {
	places := map[uint64]format.Blkno{}
	for _, e := range must[[]volume.Extent](f.t)(f.m.v().Extents(root, f.ino, 0, 1000)) {
		for i := range e.Blocks {
			places[e.Iblock+i] = e.Blkno + format.Blkno(i)
		}
	}
	return places
}

// cost returns how many commits fn makes, and how many blocks of the file it gives another place.
func (f *versionFile) cost(fn func()) (commits, relocated int) {
	synctest.Wait()
	places, before := f.places(), f.m.Engine.Metrics().Commits
	fn()
	synctest.Wait()
	commits = int(f.m.Engine.Metrics().Commits - before)
	for b, now := range f.places() {
		if was, ok := places[b]; ok && was != now {
			relocated++
		}
	}
	return commits, relocated
}

func TestVersionCosts(t *testing.T) { synctest.Test(t, testVersionCosts) }

func testVersionCosts(t *testing.T) {
	w := newWorld(t, 2)
	m, other := w.quietMount(), w.quietMount()
	v := m.v()
	type file = *versionFile
	nothing, see := func(file) {}, func(f file) { f.see() }
	one, many := func(f file) { f.overwrite(3) }, func(f file) { f.scatter(30) }
	var attached *volume.Attachment
	for _, c := range []struct {
		name               string
		before, do         func(file)
		commits, relocated int
	}{
		{"overwrites of a file that was never seen", nothing, many, 0, 0},
		{"the same after stat", func(f file) { must[volume.Attr](t)(v.Getattr(root, f.ino)) }, many, 0, 0},
		{"a committed version", nothing, see, 0, 0},
		{"the same with a new xattr", func(f file) { ok(t, v.Setxattr(root, f.ino, "user.a", nil, 0)) }, see, 0, 0},
		{"a version that is not committed, twice", one, func(f file) { f.see(); f.see() }, 1, 0},
		{"the same after fallocate", func(f file) { ok(t, v.Fallocate(root, f.ino, 0, 0, 1<<20)) }, see, 1, 0},
		{"a file that is not committed", func(f file) { f.ino = m.create(t, "new", pattern(1<<18, 1)).Ino },
			func(f file) { f.see(); many(f); f.see() }, 0, 0},
		{"one overwrite", see, one, 0, 1},
		{"the same block again", func(f file) { f.see(); one(f) }, one, 0, 0},
		{"16 places", see, func(f file) { f.scatter(16) }, 0, 16},
		{"30 places", see, many, 1, 16},
		{"after the next commit", func(f file) { f.see(); one(f); f.sync() }, many, 0, 0},
		{"seen between two overwrites", func(f file) { f.see(); one(f); f.see() }, one, 0, 1},
		{"small writes in order", see, func(f file) {
			for off := int64(0); off < versionFileSize; off += 1000 {
				m.write(t, f.ino, off, pattern(1000, 2))
			}
		}, 0, 65},
		{"9 MiB in order", func(f file) { m.write(t, f.ino, 0, make([]byte, 9<<20)); f.see() },
			func(f file) { m.write(t, f.ino, 0, make([]byte, 9<<20)) }, 1, 2048},
		{"a file in many pieces", file.crowd, many, 1, 0},
		{"a truncation of such a file", file.crowd, func(f file) { f.truncate(5000) }, 1, 0},
		{"ZERO_RANGE in such a file", file.crowd, func(f file) {
			ok(t, v.Fallocate(root, f.ino, volume.FallocZeroRange, 100, 3*blockSize))
		}, 1, 0},
		{"appends", see, func(f file) {
			for i := range int64(50) {
				m.write(t, f.ino, versionFileSize+i*1000, pattern(1000, 2))
			}
		}, 0, 0},
		{"new contents after a truncation", func(f file) { f.see(); f.truncate(0); f.scatter(30) }, many, 0, 0},
		{"a truncation inside of a block", see, func(f file) { f.truncate(5000) }, 0, 1},
		{"a hole with two edges", see, func(f file) {
			ok(t, v.Fallocate(root, f.ino, volume.FallocPunchHole|volume.FallocKeepSize, 100, 3*blockSize))
		}, 0, 2},
		{"a write after ZERO_RANGE", func(f file) {
			f.see()
			ok(t, v.Fallocate(root, f.ino, volume.FallocZeroRange, 0, 8*blockSize))
		}, one, 0, 1},
		{"another mount has had the lock", func(f file) {
			must[volume.Attr](t)(other.v().GetVersion(root, f.ino))
		}, one, 0, 1},
		{"a block device", func(f file) {
			attached = must[*volume.Attachment](t)(v.Attach(root, f.ino, 1, false))
			f.see()
		}, func(file) {
			buf := block.AlignedBuf(blockSize)
			defer block.FreeBuf(buf)
			for b := range int64(30) {
				ok(t, attached.Write(2*b*blockSize, buf))
			}
		}, 1, 1},
	} {
		f := w.newVersionFile(t, m, c.name)
		c.before(f)
		if commits, relocated := f.cost(func() { c.do(f) }); commits != c.commits || relocated != c.relocated {
			t.Errorf("%s: %d commits and %d relocated blocks, want %d and %d",
				c.name, commits, relocated, c.commits, c.relocated)
		}
	}
	ok(t, attached.Detach(root))
	other.close()
	m.close()
	w.check()
}

// After a remount all versions count as seen. Still no file costs a commit of its own.
func TestVersionsOfManyFiles(t *testing.T) { synctest.Test(t, testVersionsOfManyFiles) }

func testVersionsOfManyFiles(t *testing.T) {
	w := newWorld(t, 2)
	m := w.quietMount()
	var inos []format.Ino
	for i := range 200 {
		inos = append(inos, m.create(t, fmt.Sprint(i), pattern(3*blockSize, 1)).Ino)
	}
	m.close()
	m = w.quietMount()
	see := func(ino format.Ino) { must[volume.Attr](t)(m.v().GetVersion(root, ino)) }
	overwrite := func(ino format.Ino) { m.write(t, ino, 5000, pattern(100, 2)) }
	for i, c := range []struct {
		do      func(format.Ino)
		commits int64
	}{{overwrite, 0}, {see, 1}, {see, 0}, {overwrite, 0}} {
		before := m.Engine.Metrics().Commits
		for _, ino := range inos {
			c.do(ino)
		}
		if got := m.Engine.Metrics().Commits - before; got != c.commits {
			t.Errorf("pass %d: %d commits, want %d", i, got, c.commits)
		}
	}
	want := pattern(3*blockSize, 1)
	copy(want[5000:], pattern(100, 2))
	m.holds(t, "relocated in part", inos[7], want)
	m.close()
	w.check()
}

// A program learns the version only after an overwrite that the device works on, and the next
// overwrite does not go in place.
func TestVersionAwaitsTransfer(t *testing.T) {
	useTransferFile(t, func(f *transferFile) {
		var seen volume.Attr
		f.holdsUp(func(f *transferFile) (err error) {
			seen, err = f.v.GetVersion(root, f.ino)
			return err
		})
		if seen.DataVersion != f.version() {
			t.Errorf("version %d, want %d", seen.DataVersion, f.version())
		}
	})
	withTransferFile(t, "afterwards", func(f *transferFile) {
		ok(f.t, f.v.Fsync(root, f.ino))
		must[volume.Attr](f.t)(f.v.GetVersion(root, f.ino))
		ok(f.t, f.write(0, blockSize, volume.WriteDirect))
		if f.start(blockSize, true) {
			f.finish()
			f.t.Error("a transfer overwrites a block of the version that a program has seen")
		}
	})
}

// fillUp makes a world with a seen file and no space to relocate its blocks.
func fillUp(t *testing.T) *versionFile {
	w := newSized(t, 2, diskSize, 1<<30)
	f := w.newVersionFile(t, w.quietMount(), "f")
	if err := f.m.v().Fallocate(root, f.m.create(t, "rest", nil).Ino, 0, 0, 1<<30); err == nil {
		t.Fatal("the volume is not full")
	}
	f.sync()
	f.see()
	return f
}

// On a full volume an overwrite commits first. A program that reads the version meanwhile waits
// for the write, or else the writer would have to commit again and again.
func TestVersionOnFullVolume(t *testing.T) { synctest.Test(t, testVersionOnFullVolume) }

func testVersionOnFullVolume(t *testing.T) {
	f := fillUp(t)
	before, places := f.see(), f.places()
	resume, got := make(chan struct{}), make(chan uint64)
	f.w.meta.SetFault(func(op simdisk.FaultOp) error {
		if op.Write {
			<-resume
		}
		return nil
	})
	go func() { got <- must[volume.Attr](t)(writeBlock(f.m.v(), f.ino, 3, 9)).DataVersion }()
	for synctest.Wait(); must[volume.Attr](t)(f.m.v().Getattr(root, f.ino)).DataVersion == before; synctest.Wait() {
		resume <- struct{}{} // a commit that asks for space comes first
	}
	go func() { got <- f.see() }()
	runtime.Gosched() // synctest.Wait does not return while a goroutine waits for a mutex
	close(resume)
	if a, b := <-got, <-got; a != before+2 || b != a || f.places()[3] != places[3] {
		t.Errorf("versions %d and %d after %d, block %d after %d", a, b, before, f.places()[3], places[3])
	}
	f.m.close()
	f.w.check()
}

// The archive reads the version of a file while a writer waits for its recall.
func TestVersionWhileWriterWaits(t *testing.T) { synctest.Test(t, testVersionWhileWriterWaits) }

func testVersionWhileWriterWaits(t *testing.T) {
	w := newWorld(t, 2)
	f := w.newVersionFile(t, w.quietMount(), "f")
	v, version := f.m.v(), f.see()
	ok(t, v.Release(root, f.ino, 0, 65*blockSize, version))
	done := make(chan struct{})
	go func() { f.overwrite(3); close(done) }()
	synctest.Wait()
	if now := f.see(); now != version || len(v.DataWaiting(0, 0, 2)) != 1 {
		t.Errorf("version %d after %d, waiting %v", now, version, v.DataWaiting(0, 0, 2))
	}
	must[int](t)(v.Stage(root, f.ino, version, 0, versionFileSize, from(pattern(versionFileSize, 1))))
	<-done
	if now := f.see(); now != version+1 {
		t.Errorf("version %d after a write to version %d", now, version)
	}
	f.m.close()
	w.check()
}

// Writers of one file finish while programs on both mounts poll its version, and lose no block.
func TestVersionPolled(t *testing.T) {
	w := newWorld(t, 2)
	a, b := w.quietMount(), w.quietMount()
	f := w.newVersionFile(t, a, "f")
	const writers, blocks, rounds = 4, 64, 3
	var writing, polling sync.WaitGroup
	var done atomic.Bool
	for _, m := range []*mount{a, b} {
		polling.Go(func() {
			for n, last := 0, uint64(0); n < 200 && !done.Load(); n++ {
				now, err := m.v().GetVersion(&volume.Caller{}, f.ino)
				if err != nil || now.DataVersion < last {
					t.Errorf("version %d after %d: %v", now.DataVersion, last, err)
				}
				last = now.DataVersion
			}
		})
	}
	for i := range writers {
		writing.Go(func() {
			for n := i; n < rounds*blocks; n += writers {
				if _, err := writeBlock(a.v(), f.ino, n%blocks, byte(1+n/blocks)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writing.Wait()
	done.Store(true)
	polling.Wait()
	want := pattern(versionFileSize, 1)
	copy(want, bytes.Repeat([]byte{rounds}, blocks*blockSize))
	b.holds(t, "overwritten", f.ino, want)
	b.close()
	a.close()
	w.check()
}
