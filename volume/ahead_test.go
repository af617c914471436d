// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/volume"
)

// smallFiles is committed files of two blocks.
type smallFiles struct {
	t    *testing.T
	w    *world
	m    *mount
	inos []format.Ino
}

const smallSize = blockSize + 100

func withSmallFiles(t *testing.T, n int, test func(t *testing.T, s *smallFiles)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		s := &smallFiles{t: t, w: w, m: w.quietMount()}
		for i := range n {
			s.inos = append(s.inos, s.m.create(t, fmt.Sprint(i), pattern(smallSize, byte(i))).Ino)
		}
		ok(t, s.m.v().Commit(root))
		test(t, s)
		s.m.close()
		w.check()
	})
}

// pages reads a file as the kernel does for its cache.
func (s *smallFiles) pages(i int) ([]byte, error) {
	buf := block.AlignedBuf(2 * blockSize)
	defer block.FreeBuf(buf)
	c := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true, Readahead: true}}
	n, err := s.m.v().Read(c, s.inos[i], 0, buf)
	return []byte(string(buf[:n])), err
}

func (s *smallFiles) expect(i int, want []byte) {
	s.t.Helper()
	if got, err := s.pages(i); err != nil || string(got) != string(want) {
		s.t.Errorf("file %d has %d other bytes: %v", i, len(got), err)
	}
}

func (s *smallFiles) read(from, to int) {
	for i := from; i < to; i++ {
		s.expect(i, pattern(smallSize, byte(i)))
	}
}

// dataCost returns the waits for the data device, and the blocks that are read from it.
func (w *world) dataCost(fn func()) (waits, blocks int) {
	synctest.Wait()
	before := w.data.Counters()
	fn()
	after := w.data.Counters()
	return int(after.Batches - before.Batches), int(after.BytesRead-before.BytesRead) / blockSize
}

func TestNeighboursAreReadTogether(t *testing.T) {
	withSmallFiles(t, 512, func(t *testing.T, s *smallFiles) {
		// Each span costs two reads of single files, which its batch then reads again.
		if waits, blocks := s.w.dataCost(func() { s.read(0, 512) }); waits != 4*3 || blocks != 2*(512+4*2) {
			t.Errorf("a tree: %d waits for %d blocks", waits, blocks)
		}
		waits, _ := s.w.dataCost(func() {
			for i := range 100 {
				s.m.holds(t, "a direct read", s.inos[i], pattern(smallSize, byte(i)))
			}
		})
		if waits != 100 {
			t.Errorf("100 direct reads have waited %d times", waits)
		}
	})
}

func TestScatteredReadsReadNothingElse(t *testing.T) {
	withSmallFiles(t, 1024, func(t *testing.T, s *smallFiles) {
		waits, blocks := s.w.dataCost(func() {
			for i := range 200 {
				n := i%8*128 + i/8
				s.read(n, n+1)
			}
		})
		if waits != 200 || blocks != 2*200 {
			t.Errorf("%d waits for %d blocks", waits, blocks)
		}
	})
}

// No way to change a file leaves its old bytes among those that were read ahead.
func TestNeighboursChange(t *testing.T) {
	next := pattern(smallSize, 99)
	for name, change := range map[string]func(s *smallFiles, other *mount){
		"a write": func(s *smallFiles, _ *mount) {
			s.m.write(s.t, s.inos[9], 0, next)
			ok(s.t, s.m.v().Commit(root))
		},
		"a direct write": func(s *smallFiles, _ *mount) {
			_, _, err := s.m.v().Write(root, s.inos[9], 0, next, volume.WriteDirect)
			ok(s.t, err)
		},
		"another mount, in place": func(s *smallFiles, other *mount) {
			other.write(s.t, s.inos[9], 0, pattern(smallSize, 98))
			s.read(20, 23)
			other.write(s.t, s.inos[9], 0, pattern(smallSize, 97))
			ok(s.t, other.v().Commit(root))
			other.write(s.t, s.inos[9], 0, next)
		},
		"a write behind the back of the mount, after its lock has gone": func(s *smallFiles, other *mount) {
			e := must[[]volume.Extent](s.t)(s.m.v().Extents(root, s.inos[9], 0, 1))[0]
			ok(s.t, other.v().Setxattr(root, s.inos[9], "user.a", nil, 0))
			buf := block.AlignedBuf(2 * blockSize)
			defer block.FreeBuf(buf)
			clear(buf[copy(buf, next):])
			ok(s.t, block.WriteAt(s.w.data, buf, int64(e.Blkno)*blockSize))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSmallFiles(t, 30, func(t *testing.T, s *smallFiles) {
				other := s.w.quietMount()
				defer other.close()
				s.read(0, 3)
				change(s, other)
				s.expect(9, next)
			})
		})
	}
}

// A released neighbour is not recalled, and a bad sector of a neighbour fails only its own file.
func TestNeighboursInTrouble(t *testing.T) {
	withSmallFiles(t, 30, func(t *testing.T, s *smallFiles) {
		v := s.m.v()
		version := must[volume.Attr](t)(v.GetVersion(root, s.inos[5])).DataVersion
		ok(t, v.Release(root, s.inos[5], 0, 2*blockSize, version))
		bad := int64(must[[]volume.Extent](t)(v.Extents(root, s.inos[20], 0, 1))[0].Blkno) * blockSize
		s.w.data.SetFault(func(op simdisk.FaultOp) error {
			if !op.Write && op.Off <= bad && bad < op.Off+int64(op.Len) {
				return simdisk.ErrInjected
			}
			return nil
		})
		s.read(0, 5)
		s.read(6, 20)
		_, err := s.pages(20)
		wantErr(t, "the file with the bad sector", err, syscall.EIO)
		s.read(21, 30)
		if a := must[volume.Attr](t)(v.Getattr(root, s.inos[5])); a.OfflineBlocks != 2 {
			t.Errorf("%d offline blocks", a.OfflineBlocks)
		}
		_, err = s.pages(5)
		wantErr(t, "readahead of the released file", err, syscall.EAGAIN)
	})
}

// readCounter counts the batches of reads.
type readCounter struct {
	block.Device
	batches atomic.Int64
}

func (d *readCounter) Do(ops []block.Op) error {
	if !ops[0].Write {
		d.batches.Add(1)
	}
	return d.Device.Do(ops)
}

// Writes of parts of blocks read a file of 16 MiB in a few steps for each MiB.
func TestPartialWritesShareReads(t *testing.T) {
	withSmallFiles(t, 0, func(t *testing.T, s *smallFiles) {
		rng := rand.New(rand.NewPCG(1, 2))
		want := random(rng, 16<<20)
		ino := s.m.create(t, "file", want).Ino
		ok(t, s.m.v().Commit(root))
		s.m.close()
		data := &readCounter{Device: s.w.data}
		s.m = s.w.mount(mountOptions{meta: s.w.meta, data: data})
		for range 500 {
			off := rng.IntN(len(want) - blockSize)
			s.m.write(t, ino, int64(off), want[off:][:copy(want[off:], random(rng, 200))])
		}
		if n := data.batches.Load(); n > 64 { // blocks that writeback has taken are read again
			t.Errorf("500 writes have waited %d times", n)
		}
		ok(t, s.m.v().Commit(root))
		s.m.holds(t, "the file", ino, want)
	})
}
