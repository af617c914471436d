// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

const longSize = 7*chunk + 5000

var fromMapping = &volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}

// withLongFiles gives fn a source of files with eight chunks and their checksums. No agent runs.
func withLongFiles(t *testing.T, fn func(t *testing.T, newFile func() *versionFile)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m, count := w.quietMount(), 0
		time.Sleep(10 * time.Second)
		fn(t, func() *versionFile {
			count++
			f := &versionFile{t: t, w: w, m: m, ino: m.create(t, fmt.Sprint(count), pattern(longSize, 1)).Ino}
			m.addSums(t, f.ino, pattern(longSize, 1))
			f.sync()
			return f
		})
		m.close()
		w.check()
		ok(t, testvolume.FitsOriginal(w.meta, nil))
	})
}

func (f *versionFile) rot(off int64) {
	f.sync()
	f.w.data.Corrupt(f.placeOf(off), 1)
}

// checkedChunks returns the chunks in whose second block a read notices rot.
func (f *versionFile) checkedChunks() (list []int) {
	for n := range 8 {
		off := int64(n*chunk + blockSize)
		if _, hasData := f.places()[uint64(off/blockSize)]; !hasData {
			continue
		}
		f.rot(off)
		if _, err := f.readAt(off, 1); errors.Is(err, syscall.EIO) {
			list = append(list, n)
		}
		f.rot(off)
		must[[]byte](f.t)(f.readAt(off, 1))
	}
	return list
}

func (f *versionFile) tryWrite(c *volume.Caller, off int64, n int, flags uint32) error {
	buf := block.AlignedBuf(2 * chunk)
	defer block.FreeBuf(buf)
	_, _, err := f.m.v().Write(c, f.ino, off, buf[:copy(buf, pattern(n, 5))], flags)
	return err
}

func (f *versionFile) tryTruncate(size uint64) error {
	_, err := f.m.v().Setattr(root, f.ino, &volume.SetAttr{Valid: volume.SetSize, Size: size})
	return err
}

func (f *versionFile) damage() string {
	buf := make([]byte, 100)
	n, _ := f.m.v().Getxattr(root, f.ino, format.DamageName, buf)
	return string(buf[:n])
}

func (f *versionFile) markDamaged() {
	ok(f.t, f.m.v().SetHiddenXattr(root, f.ino, format.DamageName, fmt.Append(nil, f.see()), 0))
}

func (f *versionFile) moveOut(off, n uint64) (to *versionFile, _ error) {
	to = new(*f)
	to.ino = must[volume.Attr](f.t)(f.m.v().Tmpfile(root, rootIno, 0o600)).Ino
	return to, f.m.v().MoveBlocks(root, &volume.Move{From: f.ino, To: to.ino, FromOff: off, Len: n})
}

// partChanges touch the chunks from first to last, and keep or move the second block of the first.
// Those that only extend the last chunk leave it its checksum.
var partChanges = map[string]struct {
	first, last int
	do          func(f *versionFile) error
}{
	"append":    {7, 7, func(f *versionFile) error { return f.tryWrite(root, 0, 7, volume.WriteAppend) }},
	"far write": {7, 7, func(f *versionFile) error { return f.tryWrite(root, 20*chunk, 7, 0) }},
	"overwrite": {2, 2, func(f *versionFile) error { return f.tryWrite(root, 2*chunk+9, 7, 0) }},
	"direct": {2, 3, func(f *versionFile) error {
		return f.tryWrite(root, 3*chunk-blockSize, 2*blockSize, volume.WriteDirect)
	}},
	"cut":       {5, 7, func(f *versionFile) error { return f.tryTruncate(6*chunk - 9) }},
	"extension": {7, 7, func(f *versionFile) error { return f.tryTruncate(9 * chunk) }},
	"fallocate": {7, 7, func(f *versionFile) error { return f.m.v().Fallocate(root, f.ino, 0, 0, 9*chunk) }},
	"zeros": {1, 2, func(f *versionFile) error {
		return f.m.v().Fallocate(root, f.ino, volume.FallocZeroRange, 2*chunk-100, 200)
	}},
	"hole": {1, 3, func(f *versionFile) error {
		return f.m.v().Fallocate(root, f.ino, volume.FallocPunchHole|volume.FallocKeepSize, 2*chunk-100, chunk+200)
	}},
	"move out": {4, 4, func(f *versionFile) error {
		_, err := f.moveOut(4*chunk, chunk)
		return err
	}},
	"move in": {7, 7, func(f *versionFile) error {
		from := must[volume.Attr](f.t)(f.m.v().Tmpfile(root, rootIno, 0o600)).Ino
		f.m.write(f.t, from, 0, pattern(5000, 3))
		return f.m.v().MoveBlocks(root, &volume.Move{From: from, To: f.ino, ToOff: 8 * chunk, Len: 5000})
	}},
}

func TestChangesKeepOtherChecksums(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, c := range partChanges {
			f := newFile()
			f.rot(int64(c.first*chunk + blockSize))
			wantErr(t, name+" in a bad chunk", c.do(f), syscall.EIO)
			f.rot(int64(c.first*chunk + blockSize))
			ok(t, c.do(f))
			want := []int{0, 1, 2, 3, 4, 5, 6, 7}
			if c.first < 7 {
				want = slices.Delete(want, c.first, c.last+1)
			}
			if got := f.checkedChunks(); !slices.Equal(got, want) {
				t.Errorf("after %s the chunks %v are checked, want %v", name, got, want)
			}
			f.m.addSums(t, f.ino, f.m.read(t, f.ino))
			if gaps := f.m.gaps(t, f.ino, 0); len(gaps) > 0 {
				t.Errorf("after %s and the archiver's read %v lack checksums", name, gaps)
			}
		}
	})
}

func TestForeignChangeVoidsChecksums(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		ok(t, f.tryWrite(root, 0, 7, 0))
		old := new(*f)
		old.m = f.w.quietMount()
		defer old.m.close()
		old.m.changeAsOlder(t, f.ino)
		f.m.v().GiveChecksums()
		ok(t, f.tryWrite(root, 0, 2*chunk, volume.WriteAppend)) // it must not revive the tables
		ok(t, f.tryWrite(root, 0, 7, 0))
		if got := f.checkedChunks(); got != nil {
			t.Errorf("the chunks %v are checked", got)
		}
		old.m.addSums(t, f.ino, f.m.read(t, f.ino))
		ok(t, f.tryWrite(root, 0, 7, 0))
		if got := f.checkedChunks(); len(got) != 7 {
			t.Errorf("with checksums from another mount, the chunks %v are checked", got)
		}
	})
}

func TestChangeCosts(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		expect := func(what string, wantCommits, wantRelocated int, fn func()) {
			t.Helper()
			if commits, relocated := f.cost(fn); commits != wantCommits || relocated != wantRelocated {
				t.Errorf("%s: %d commits and %d relocated blocks", what, commits, relocated)
			}
		}
		expect("the first overwrite", 0, 1, func() { f.overwrite(3) })
		f.sync()
		expect("the same chunk with fdatasync", 0, 0, func() {
			f.overwrite(5)
			ok(t, f.m.v().Fdatasync(root, f.ino))
		})
		buf := block.AlignedBuf(blockSize)
		defer block.FreeBuf(buf)
		for off, want := range map[int64]bool{0: true, chunk: false} {
			var x volume.Transfer
			if got := f.m.v().StartTransfer(&x, root, f.ino, off, buf, true) && x.Finish(); got != want {
				t.Errorf("a pipeline writes at %d: %t", off, got)
			}
		}
		expect("another chunk", 0, 1, func() { f.overwrite(chunk / blockSize) })
		expect("appends", 0, 0, func() {
			for range 100 {
				ok(t, f.tryWrite(root, 0, 5000, volume.WriteAppend))
			}
		})
		if got := f.checkedChunks(); !slices.Equal(got, []int{2, 3, 4, 5, 6, 7}) {
			t.Errorf("the chunks %v are checked", got)
		}
	})
}

func TestKnownDamageStays(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		type file = *versionFile
		rewrite := func(f file, end int64) {
			for off := int64(0); off < end; off += 50_000 {
				ok(t, f.tryWrite(root, off, int(min(50_000, end-off)), 0))
			}
		}
		withoutSums := func(f file) { ok(t, f.m.v().Removexattr(root, f.ino, format.FirstSums)) }
		for _, c := range []struct {
			name, want string
			do         func(file)
		}{
			{"a write elsewhere", "1", func(f file) { ok(t, f.tryWrite(root, 9, 7, 0)) }},
			{"writes elsewhere that commit first", "1", func(f file) {
				for _, off := range []int64{9, 9, chunk, 2*chunk - 3} {
					f.crowd()
					ok(t, f.tryWrite(root, off, 7, 0))
				}
			}},
			{"a write of whole good chunks that commits first", "1", func(f file) {
				f.crowd()
				ok(t, f.tryWrite(root, chunk, 2*chunk, volume.WriteDirect))
			}},
			{"a failed write of the bad chunk", "1 0 undecided", func(f file) {
				f.crowd()
				f.w.data.SetFault(func(simdisk.FaultOp) error { return simdisk.ErrInjected })
				defer f.w.data.SetFault(nil)
				if f.tryWrite(root, 3*chunk, chunk, volume.WriteDirect) == nil {
					t.Error("the write has succeeded")
				}
			}},
			{"a write without checksums", "1 0 undecided", func(f file) {
				withoutSums(f)
				ok(t, f.tryWrite(root, 9, 7, 0))
			}},
			{"a store to the bad chunk", "1 0 undecided", func(f file) {
				ok(t, f.tryWrite(fromMapping, 3*chunk+blockSize, blockSize, 0))
			}},
			{"a rewrite that stops in the bad chunk", "1 400000 undecided", func(f file) { rewrite(f, 400_000) }},
			{"a rewrite", "", func(f file) { rewrite(f, longSize) }},
			{"a rewrite without checksums", "", func(f file) {
				withoutSums(f)
				rewrite(f, longSize)
			}},
			{"a shorter rewrite", "", func(f file) {
				rewrite(f, 100)
				f.truncate(100)
			}},
			{"a truncation to nothing", "", func(f file) { f.truncate(0) }},
		} {
			f := newFile()
			f.rot(3*chunk + 50_000)
			ok(t, f.m.v().SetHiddenXattr(root, f.ino, format.DamageName, []byte("1"), 0))
			if c.do(f); f.damage() != c.want {
				t.Errorf("after %s the damage is %q, want %q", c.name, f.damage(), c.want)
			}
		}

		f := newFile()
		f.rot(100)
		ok(t, f.tryWrite(fromMapping, blockSize, blockSize, 0))
		moved, err := f.moveOut(0, chunk)
		ok(t, err)
		if !format.ParseDamage(f.damage()).NeedsDecision || !format.ParseDamage(moved.damage()).NeedsDecision {
			t.Errorf("a store to a bad chunk gives the damage %q, and its move %q", f.damage(), moved.damage())
		}
	})
}

// Many changes take the checksums of their neighbours too, which must not hide a known bad chunk.
func TestManyChangesKeepDamageKnown(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		f.truncate(400 * chunk)
		f.m.addSums(t, f.ino, f.m.read(t, f.ino))
		f.rot(100)
		_, err := f.readAt(0, 1)
		wantErr(t, "the read", err, syscall.EIO)
		for n := int64(1); n < 400; n++ {
			ok(t, f.tryWrite(root, n*chunk, 1, 0))
		}
		for n := uint64(399); n > 0; n-- {
			f.truncate(n*chunk + 1)
		}
		if _, err := f.readAt(0, 1); err == nil && !format.ParseDamage(f.damage()).NeedsDecision {
			t.Errorf("the rot is read, and the damage is %q", f.damage())
		}
	})
}

func TestStageHealsOnlyUnchangedChunks(t *testing.T) {
	withLongFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f, data := newFile(), pattern(longSize, 1)
		base := f.see()
		stage := func(version uint64, off uint64) error {
			_, err := f.m.v().Stage(root, f.ino, version, off, blockSize, from(data[off:]))
			return err
		}
		ok(t, f.tryWrite(root, 9, 7, 0))
		wantErr(t, "a file without damage", stage(base, chunk), syscall.ESTALE)
		f.rot(chunk)
		f.markDamaged()
		wantErr(t, "a changed chunk", stage(base, chunk-blockSize), syscall.ESTALE)
		wantErr(t, "another version", stage(base-1, chunk), syscall.ESTALE)
		ok(t, stage(base, chunk))
		copy(data[9:], pattern(7, 5))
		f.m.holds(t, "after the healing", f.ino, data)
	})
}

// TestPowerCutsTakeNoWriteBack cuts the power during changes of files with checksums, on two mounts
// of which one may work as an older release does. No chunk rots, so a bad one is a write that
// healing would take back.
func TestPowerCutsTakeNoWriteBack(t *testing.T) {
	rng := testenv.Rand(t)
	r := &versionRun{rng: rng, cut: rand.New(rand.NewPCG(rng.Uint64(), 0)), buf: block.AlignedBuf(8 * blockSize)}
	defer block.FreeBuf(r.buf)
	changes, cuts, kept := 0, 0, 0
	for ; changes < testenv.Size(2000, 200) && !t.Failed(); cuts++ {
		synctest.Test(t, func(t *testing.T) {
			changes += r.changeUntilCut(t)
			w := openWorld(t, r.image.meta, r.image.data)
			defer w.confirmDeath()()
			m := w.quietMount()
			for _, ino := range r.files {
				a := must[volume.Attr](t)(m.v().GetVersion(root, ino))
				must[int](t)(m.v().ReadOnline(root, ino, 0, 0, make([]byte, a.Size)))
				if gaps := m.gaps(t, ino, 0); len(gaps) == 0 || gaps[0].End-gaps[0].Off < a.Size {
					kept++
				}
			}
			m.close()
			w.check()
		})
	}
	t.Logf("%d changes and %d power cuts, after which %d changed files had checksums", changes, cuts, kept)
	if kept == 0 {
		t.Error("no changed file has kept checksums")
	}
}

// changeUntilCut returns the number of changes. Its second file has too many extents to relocate.
func (r *versionRun) changeUntilCut(t *testing.T) (changes int) {
	r.t = t
	r.w = newWorld(t, 2)
	r.image = nil
	r.m = r.w.quietMount()
	r.other = r.w.quietMount()
	r.files = []format.Ino{r.m.create(t, "dense", random(r.rng, 24*chunk-100)).Ino, r.m.create(t, "crowded", nil).Ino}
	for n := range int64(100) {
		r.write(root, r.files[1], n*chunk, r.blocks(8), 0)
	}
	for _, ino := range r.files {
		r.m.addSums(t, ino, r.m.read(t, ino))
	}
	ok(t, r.m.v().Fsync(root, rootIno))
	r.left = 1 + r.rng.IntN(1000)
	r.w.meta.SetFault(r.beforeIO)
	r.w.data.SetFault(r.beforeIO)
	for limit := 1 + r.rng.IntN(200); changes < limit && !r.isCut(); changes++ {
		r.changePart(pick(r.rng, r.files))
	}
	ok(t, r.m.Data.Flush()) // as writeback does
	r.mu.Lock()
	r.cutLocked()
	r.mu.Unlock()
	r.other.close()
	r.m.close()
	return changes
}

func (r *versionRun) changePart(ino format.Ino) {
	t, rng, v := r.t, r.rng, r.m.v()
	size := int64(must[volume.Attr](t)(v.Getattr(root, ino)).Size)
	off, n := rng.Int64N(size), 1+rng.Int64N(3*blockSize)
	start := off &^ (chunk - 1)
	switch rng.IntN(12) {
	case 0:
		r.write(root, ino, off, random(rng, int(n)), 0)
	case 1, 2:
		r.write(root, ino, start, r.blocks(8), volume.WriteDirect)
	case 3:
		r.write(fromMapping, ino, start, r.blocks(2), 0)
	case 4:
		r.write(root, ino, 0, random(rng, int(n)), volume.WriteAppend)
	case 5, 6:
		r.transfer(ino, start)
		r.transfer(ino, 0)
	case 7:
		must[volume.Attr](t)(v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(size - 9*n)}))
		r.write(root, ino, size-9*n, random(rng, int(n)), 0)
	case 8:
		mode := pick(rng, []uint32{volume.FallocZeroRange, volume.FallocPunchHole | volume.FallocKeepSize})
		ok(t, v.Fallocate(root, ino, mode, start+100, n))
		r.write(root, ino, start, r.blocks(2), volume.WriteDirect)
	case 9:
		to := must[volume.Attr](t)(v.Tmpfile(root, rootIno, 0o600)).Ino
		ok(t, v.MoveBlocks(root, &volume.Move{From: ino, To: to, FromOff: uint64(start), Len: 2 * blockSize}))
		r.write(root, to, 0, r.blocks(2), volume.WriteDirect)
	case 10:
		r.m, r.other = r.other, r.m
		r.write(root, ino, off, random(rng, 1), 0)
	case 11:
		if rng.IntN(8) == 0 {
			r.other.changeAsOlder(t, ino)
			must[volume.Attr](t)(writeBlock(r.other.v(), ino, int(start/blockSize), 9))
		}
		r.write(root, ino, start, random(rng, 1), volume.WriteDataSync)
	}
}
