// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// withNewFiles gives fn a source of empty files on a volume with an archive. No agent runs.
func withNewFiles(t *testing.T, fn func(t *testing.T, newFile func() *versionFile)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m, count := w.archiveMount(nil), 0
		time.Sleep(10 * time.Second)
		fn(t, func() *versionFile {
			count++
			return &versionFile{t: t, w: w, m: m, ino: m.create(t, fmt.Sprint(count), nil).Ino}
		})
		m.close()
		w.check()
		ok(t, testvolume.FitsOriginal(w.meta, nil))
	})
}

// noticesRot reports whether the archiver's read fails while a byte is wrong.
func (f *versionFile) noticesRot(off int64) bool {
	ok(f.t, f.m.v().Commit(root))
	e := must[[]volume.Extent](f.t)(f.m.v().Extents(root, f.ino, uint64(off/blockSize), 1))[0]
	place := (int64(e.Blkno)-int64(e.Iblock))*blockSize + off
	f.w.data.Corrupt(place, 1)
	_, err := f.m.v().ReadOnline(root, f.ino, 0, off, make([]byte, 1))
	f.w.data.Corrupt(place, 1)
	must[int](f.t)(f.m.v().ReadOnline(root, f.ino, 0, off, make([]byte, 1)))
	return errors.Is(err, syscall.EIO)
}

// TestNewDataHasChecksums fills files in the ways of programs, and spoils each of their chunks.
func TestNewDataHasChecksums(t *testing.T) {
	data := pattern(longSize, 1)
	inPieces := func(f *versionFile, size int, order func([]int)) {
		var offs []int
		for off := 0; off < len(data); off += size {
			offs = append(offs, off)
		}
		order(offs)
		for _, off := range offs {
			f.m.write(f.t, f.ino, int64(off), data[off:min(off+size, len(data))])
		}
	}
	rng := testenv.Rand(t)
	shuffle := func(offs []int) { rng.Shuffle(len(offs), func(i, j int) { offs[i], offs[j] = offs[j], offs[i] }) }
	withNewFiles(t, func(t *testing.T, newFile func() *versionFile) {
		for name, fill := range map[string]func(f *versionFile){
			"one write":     func(f *versionFile) { f.m.write(t, f.ino, 0, data) },
			"small appends": func(f *versionFile) { inPieces(f, 3333, func([]int) {}) },
			"out of order":  func(f *versionFile) { inPieces(f, 3*blockSize, shuffle) },
			"sized first":   func(f *versionFile) { f.truncate(longSize); inPieces(f, 5*blockSize, shuffle) },
			"preallocated": func(f *versionFile) {
				ok(t, f.m.v().Fallocate(root, f.ino, 0, 0, longSize))
				inPieces(f, 8*blockSize, slices.Reverse)
			},
			"replaced": func(f *versionFile) {
				f.m.write(t, f.ino, 0, pattern(2*longSize, 2))
				f.truncate(0)
				f.m.write(t, f.ino, 0, data)
			},
			"moved": func(f *versionFile) {
				from := newFile()
				f.m.write(t, from.ino, chunk, data)
				ok(t, f.m.v().Commit(root))
				before := f.w.data.Counters().BytesRead
				ok(t, f.m.v().MoveBlocks(root, &volume.Move{From: from.ino, To: f.ino, FromOff: chunk, Len: longSize}))
				if n := f.w.data.Counters().BytesRead - before; n > blockSize {
					t.Errorf("a move of whole chunks reads %d bytes", n)
				}
			},
			"recalled": func(f *versionFile) {
				f.m.write(t, f.ino, 0, data)
				ok(t, f.m.v().Release(root, f.ino, 0, 1<<20, f.see()))
				must[int](t)(f.m.v().Stage(root, f.ino, f.see(), 0, len(data), from(data)))
			},
		} {
			f := newFile()
			fill(f)
			f.m.holds(t, name, f.ino, data)
			for off := int64(777); off < longSize; off += chunk {
				if !f.noticesRot(off) {
					t.Errorf("%s: rot at %d passes", name, off)
				}
			}
		}
	})
}

func TestSmallFileHasNoFurtherItem(t *testing.T) {
	withNewFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f, data := newFile(), pattern(chunk, 1)
		f.m.write(t, f.ino, 0, data)
		for range 2 * format.ExactChanges {
			f.m.write(t, f.ino, 0, data[:1])
			f.m.addSums(t, f.ino, data)
		}
		a := must[volume.Attr](t)(f.m.v().Getattr(root, f.ino))
		if a.NextXattrID != 0 || !f.noticesRot(chunk-1) {
			t.Errorf("the file has had %d xattrs, or its rot passes", a.NextXattrID)
		}
	})
}

// Until its first copy, a small read of a file does not pay for the rest of its chunk.
func TestReadsOfNewData(t *testing.T) {
	withNewFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		f.m.write(t, f.ino, 0, pattern(longSize, 1))
		ok(t, f.m.v().Commit(root))
		f.w.data.Corrupt(f.placeOf(chunk), 1)
		synctest.Wait()
		before := f.w.data.Counters().BytesRead
		must[[]byte](t)(f.readAt(chunk+blockSize, blockSize))
		if n := f.w.data.Counters().BytesRead - before; n != blockSize {
			t.Errorf("a read of a block takes %d bytes from the device", n)
		}
		_, err := f.readAt(blockSize, chunk)
		wantErr(t, "a larger read", err, syscall.EIO)
		_, err = f.readAt(chunk+blockSize, blockSize)
		wantErr(t, "a small read after that", err, syscall.EIO)

		buf := block.AlignedBuf(chunk)
		defer block.FreeBuf(buf)
		for off, want := range map[int64]bool{0: true, chunk: false} {
			var x volume.Transfer
			if !f.m.v().StartTransfer(&x, root, f.ino, off, buf, false) {
				t.Fatalf("no pipeline reads the chunk at %d", off)
			}
			x.Op.Err = f.w.data.Do([]block.Op{x.Op})
			if got := x.Finish(); got != want {
				t.Errorf("a pipeline accepts the chunk at %d: %t", off, got)
			}
		}
	})
}

// TestScatteredWritesKeepOtherChecksums has 1,000 writes in 1 GiB, of which each chunk has a block.
func TestScatteredWritesKeepOtherChecksums(t *testing.T) {
	chunks, writes, samples := testenv.Size(8192, 800), testenv.Size(1000, 200), testenv.Size(200, 20)
	order := testenv.Rand(t).Perm(chunks)
	withNewFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		for n := range int64(chunks) {
			f.m.write(t, f.ino, n*chunk, pattern(blockSize, 1))
		}
		v := f.m.v()
		v.SumRead(root, f.ino, f.see(), 0, pattern(1, 1))
		before := f.m.Engine.Metrics().Commits
		for _, n := range order[:writes] {
			ok(t, f.tryWrite(root, int64(n)*chunk, blockSize, volume.WriteDirect))
		}
		if n := f.m.Engine.Metrics().Commits - before; n > format.ExactChanges+32 {
			t.Errorf("%d commits", n)
		}
		for _, n := range order[writes:][:samples] {
			if !f.noticesRot(int64(n) * chunk) {
				t.Errorf("rot in chunk %d passes", n)
			}
		}

		expectGaps := func(when string, isMounted func(format.Rid) (bool, error)) {
			other := f.w.archiveMount(isMounted)
			defer other.close()
			lacking := uint64(0)
			for _, gap := range other.gaps(t, f.ino, 0) {
				lacking += gap.End - gap.Off
			}
			if lacking != uint64(writes)*blockSize {
				t.Errorf("%s, %d blocks lack checksums, want %d", when, lacking/blockSize, writes)
			}
		}
		expectGaps("beside the writer", nil)
		time.Sleep(3 * time.Minute)
		expectGaps("after a quiet time and the writer's death", func(format.Rid) (bool, error) { return false, nil })
	})
}

func TestSteadyOverwritesTakeOneWriteAndOneFlush(t *testing.T) {
	withNewFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		f.m.write(t, f.ino, 0, pattern(64*chunk, 1))
		f.m.v().MakeBusy(f.ino)
		for _, n := range []int64{0, 2, 4, 8, 16, 32} { // the open runs grow to the whole file
			ok(t, f.tryWrite(root, n*chunk, blockSize, volume.WriteDirect))
			ok(t, f.m.v().Commit(root))
		}
		synctest.Wait()
		data, meta := f.w.data.Counters(), f.w.meta.Counters()
		for n := range int64(64) {
			ok(t, f.tryWrite(root, n*chunk, blockSize, volume.WriteDirect|volume.WriteDataSync))
		}
		now := f.w.data.Counters()
		if now.Writes-data.Writes != 64 || now.Flushes-data.Flushes != 64 || f.w.meta.Counters().Writes != meta.Writes {
			t.Errorf("64 overwrites: %+v after %+v, and %+v after %+v", now, data, f.w.meta.Counters(), meta)
		}
	})
}

// selfChecked returns a block that ends in its own CRC-32C, as the super block of ext4 does. All
// such blocks give their chunk the same checksum.
func selfChecked(label byte) []byte {
	b := pattern(blockSize-4, label)
	return binary.LittleEndian.AppendUint32(b, ^crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

func TestEqualChecksumsHealNothing(t *testing.T) {
	withNewFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f, old := newFile(), append(selfChecked(1), pattern(longSize, 1)...)
		f.m.write(t, f.ino, 0, old)
		f.m.addSums(t, f.ino, old)
		first := f.see()
		f.m.write(t, f.ino, 0, selfChecked(2))
		now := f.m.read(t, f.ino)
		if format.ChunkSum(0, now[:chunk]) != format.ChunkSum(0, old[:chunk]) {
			t.Fatal("the checksums differ")
		}
		f.m.addSums(t, f.ino, now)
		second := f.see()
		f.m.write(t, f.ino, 5*chunk, []byte("x"))
		f.rot(9000)
		f.markDamaged()
		_, err := f.m.v().Stage(root, f.ino, first, 0, chunk, from(old))
		wantErr(t, "the earlier copy", err, syscall.ESTALE)
		must[int](t)(f.m.v().Stage(root, f.ino, second, 0, chunk, from(now)))
		now[5*chunk] = 'x'
		f.m.holds(t, "after the healing", f.ino, now)
	})
}

// A cut or a hole of many tables leaves runs in the head, which the archiver's read sweeps away.
func TestVastChanges(t *testing.T) {
	const tables = 100
	withNewFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		fill := func(seed byte) {
			for n := range int64(tables) {
				f.m.write(t, f.ino, n*format.TableSpan, pattern(blockSize, seed))
			}
		}
		fill(1)
		f.truncate(chunk)
		f.truncate(tables * format.TableSpan)
		fill(2)
		ok(t, f.m.v().Fallocate(root, f.ino, volume.FallocPunchHole|volume.FallocKeepSize, chunk, 1<<60))
		fill(3)
		for n := range int64(tables) {
			data := make([]byte, blockSize)
			must[int](t)(f.m.v().ReadOnline(root, f.ino, 0, n*format.TableSpan, data))
			f.m.v().SumRead(root, f.ino, f.see(), n*format.TableSpan, data)
			if !f.noticesRot(n * format.TableSpan) {
				t.Errorf("rot in table %d passes", n)
			}
		}
	})
}

// The tables of release 0.7 and their record of changes stay in force.
func TestOlderChecksumsAreAdopted(t *testing.T) {
	withNewFiles(t, func(t *testing.T, newFile func() *versionFile) {
		f := newFile()
		f.m.write(t, f.ino, 0, pattern(longSize, 1))
		f.m.changeAsOlder(t, f.ino)
		f.m.addOlderSums(t, f.ino, pattern(longSize, 1))
		copied := f.see()
		ok(t, f.m.v().ActAsOlder(f.ino, func(in *format.Inode, set func(string, []byte)) {
			in.DataVersion++
			changes, _ := format.AppendChanges(nil, copied).Add(2*chunk, 3*chunk)
			changes.Reach(in.DataVersion)
			set(format.ChangesName, changes)
		}))
		expect := func(when string, want ...int) {
			if got := f.checkedChunks(); !slices.Equal(got, want) {
				t.Errorf("%s the chunks %v are checked, want %v", when, got, want)
			}
		}
		expect("at first", 0, 1, 3, 4, 5, 6, 7)
		ok(t, f.tryWrite(root, 4*chunk, 7, 0))
		expect("after a write", 0, 1, 3, 5, 6, 7)
		f.m.addSums(t, f.ino, f.m.read(t, f.ino))
		expect("after a copy", 0, 1, 2, 3, 4, 5, 6, 7)
		want := []format.Gap{{Off: 2 * chunk, End: 3 * chunk}, {Off: 4 * chunk, End: 5 * chunk}}
		if got := f.m.gaps(t, f.ino, copied); !slices.Equal(got, want) {
			t.Errorf("the first copy lacks %v, want %v", got, want)
		}

		f, data := newFile(), make([]byte, format.TableSpan+5000)
		f.m.write(t, f.ino, 0, data[:blockSize])
		f.m.write(t, f.ino, format.TableSpan, data[:5000])
		f.m.changeAsOlder(t, f.ino)
		f.m.addOlderSums(t, f.ino, data)
		if !f.noticesRot(0) || !f.noticesRot(format.TableSpan) {
			t.Error("rot passes in a file with two tables")
		}
		f.truncate(blockSize)
		f.truncate(2 * format.TableSpan)
		f.m.write(t, f.ino, format.TableSpan, []byte("other bytes"))
		f.m.read(t, f.ino)
	})
}

// The kernel module overwrites in place, and a crash leaves no new version.
func TestCrashOfModuleIsDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var crash atomic.Pointer[time.Time]
		crash.Store(new(time.Time))
		w := newWorld(t, 2)
		m := w.mount(mountOptions{vol: func(o *volume.Options) {
			o.LastForeignCrash = func() (time.Time, error) { return *crash.Load(), nil }
		}})
		m.v().GiveChecksums()
		f := &versionFile{t: t, w: w, m: m, ino: m.create(t, "f", pattern(longSize, 1)).Ino}
		f.rot(chunk)
		time.Sleep(10 * time.Second)
		crash.Store(new(time.Now()))
		data := m.read(t, f.ino)
		m.addSums(t, f.ino, data)
		m.holds(t, "after its copy", f.ino, data)
		if !f.noticesRot(chunk) {
			t.Error("the copy has given the file no checksums")
		}
		time.Sleep(2 * time.Second)
		if f.ino = m.create(t, "later", pattern(longSize, 1)).Ino; !f.noticesRot(chunk) {
			t.Error("a later file has no checksums")
		}
		m.close()
		w.check()
	})
}

// A search for a crash of the module that fails once must not cost the files their checksums.
func TestFailedSearchForCrashIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fails atomic.Bool
		w := newWorld(t, 2)
		m := w.mount(mountOptions{vol: func(o *volume.Options) {
			o.LastForeignCrash = func() (time.Time, error) {
				if fails.Swap(false) {
					return time.Time{}, syscall.EIO
				}
				return time.Time{}, nil
			}
		}})
		m.v().GiveChecksums()
		f := &versionFile{t: t, w: w, m: m, ino: m.create(t, "f", pattern(longSize, 1)).Ino}
		fails.Store(true)
		time.Sleep(3 * time.Minute)
		if fails.Load() || !f.noticesRot(chunk) {
			t.Error("no search has failed, or the file has lost its checksums")
		}
		m.close()
		w.check()
	})
}

func TestMountsLearnOfArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, count := newWorld(t, 2), 0
		a, b := w.quietMount(), w.quietMount()
		expect := func(when string, m *mount, want bool) {
			count++
			f := &versionFile{t: t, w: w, m: m, ino: m.create(t, fmt.Sprint(count), pattern(5000, 1)).Ino}
			if f.noticesRot(0) != want {
				t.Errorf("%s: new data has checksums: %t", when, !want)
			}
		}
		expect("without an archive", a, false)
		must[volume.Attr](t)(a.v().Mkdir(root, rootIno, ".scoutfs-archive", 0o700))
		expect("on the mount that has made it", a, true)
		time.Sleep(61 * time.Second)
		expect("on another mount", b, true)
		b.close()
		b = w.quietMount()
		expect("on a new mount", b, true)
		b.close()
		a.close()
		w.check()
	})
}
