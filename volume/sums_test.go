// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync"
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

const chunk = format.ChunkSize

// addSums gives a file read checksums for its present contents, as the archiver's read does.
func (m *mount) addSums(t *testing.T, ino format.Ino, data []byte) {
	m.v().SumRead(root, ino, must[volume.Attr](t)(m.v().GetVersion(root, ino)).DataVersion, 0, data)
}

// addOlderSums stores the tables of release 0.7, as its manual describes them.
func (m *mount) addOlderSums(t *testing.T, ino format.Ino, data []byte) {
	ok(t, m.v().ActAsOlder(ino, func(in *format.Inode, set func(string, []byte)) {
		for n := 0; len(data) > 0; n++ {
			table := binary.LittleEndian.AppendUint64(nil, in.DataVersion)
			for part := range slices.Chunk(data[:min(len(data), 200*chunk)], chunk) {
				table = binary.LittleEndian.AppendUint32(table, crc32.Checksum(part, crc32.MakeTable(crc32.Castagnoli)))
				data = data[len(part):]
			}
			set(fmt.Sprint("scoutfs.hide.archive.copy.crc.", n), table)
		}
	}))
}

// changeAsOlder gives a file the new data version of a change by another program.
func (m *mount) changeAsOlder(t *testing.T, ino format.Ino) {
	ok(t, m.v().ActAsOlder(ino, func(in *format.Inode, _ func(string, []byte)) { in.DataVersion++ }))
}

func (m *mount) gaps(t *testing.T, ino format.Ino, version uint64) (list []format.Gap) {
	for off := uint64(0); ; off = list[len(list)-1].End {
		more := must[[]format.Gap](t)(m.v().Gaps(root, ino, version, off))
		if len(more) == 0 {
			return slices.DeleteFunc(list, func(g format.Gap) bool { return g.Off == g.End })
		}
		list = append(list, more...)
	}
}

func (m *mount) tables(t *testing.T, ino format.Ino) int {
	buf := make([]byte, 1<<20)
	n, _, _, err := m.v().ListHidden(root, ino, 0, 0, buf)
	ok(t, err)
	return bytes.Count(buf[:n], []byte(format.SumsPrefix))
}

// withCheckedFile calls fn with a file that has checksums, on a mount without an agent.
func withCheckedFile(t *testing.T, fn func(t *testing.T, f *versionFile, data []byte)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		f := w.newVersionFile(t, w.quietMount(), "f")
		data := pattern(versionFileSize, 1)
		f.m.addSums(t, f.ino, data)
		time.Sleep(10 * time.Second)
		fn(t, f, data)
		f.m.close()
		w.check()
		ok(t, testvolume.FitsOriginal(w.meta, nil))
	})
}

func (f *versionFile) placeOf(off int64) int64 {
	return int64(f.places()[uint64(off/blockSize)])*blockSize + off%blockSize
}

func (f *versionFile) readAt(off int64, n int) ([]byte, error) {
	buf := block.AlignedBuf(5 * chunk)
	defer block.FreeBuf(buf)
	n, err := f.m.v().Read(root, f.ino, off, buf[:n])
	return slices.Clone(buf[:n]), err
}

// A read fails exactly if it touches the bad chunk.
func TestCheckedReads(t *testing.T) {
	withCheckedFile(t, func(t *testing.T, f *versionFile, data []byte) {
		rng := testenv.Rand(t)
		for _, rot := range []int64{0, chunk - 1, chunk, chunk + 5000, versionFileSize - 1} {
			f.w.data.Corrupt(f.placeOf(rot), 1)
			for range 200 {
				off := rng.Int64N(versionFileSize) &^ (rng.Int64N(2) * (blockSize - 1))
				end := min(off+1+rng.Int64N(2*chunk), versionFileSize)
				got, err := f.readAt(off, int(end-off))
				isBad := off/chunk <= rot/chunk && rot/chunk <= (end-1)/chunk
				if errors.Is(err, syscall.EIO) != isBad || !isBad && !bytes.Equal(got, data[off:end]) {
					t.Fatalf("rot at %d, read from %d to %d: %v", rot, off, end, err)
				}
			}
			start := rot &^ (chunk - 1)
			want := format.BadChunk{Ino: f.ino, Offset: uint64(start), DeviceOffset: uint64(f.placeOf(start))}
			if got := must[[]format.BadChunk](t)(f.m.v().BadChunks(root, 0)); len(got) != 1 || got[0] != want {
				t.Errorf("bad chunks: %+v, want %+v", got, want)
			}
			b := make([]byte, 1)
			if must[int](t)(f.m.v().ReadUnchecked(root, f.ino, 0, rot, b)); b[0] != ^data[rot] {
				t.Errorf("the unchecked read at %d gives %x", rot, b)
			}
			f.w.data.Corrupt(f.placeOf(rot), 1)
			f.m.holds(t, "without the rot", f.ino, data)
		}
	})
}

// A further copy reads a file that has its checksums, while an application reads it too.
func TestKnownChecksumsWaitForNoRead(t *testing.T) {
	withCheckedFile(t, func(t *testing.T, f *versionFile, data []byte) {
		version := must[volume.Attr](t)(f.m.v().GetVersion(root, f.ino)).DataVersion
		f.w.data.SetFault(func(simdisk.FaultOp) error { time.Sleep(time.Second); return nil })
		var reading sync.WaitGroup
		reading.Go(func() { must[[]byte](t)(f.readAt(0, blockSize)) })
		synctest.Wait()
		began := time.Now()
		f.m.v().SumRead(root, f.ino, version, 0, data)
		if time.Since(began) > 0 {
			t.Error("they have waited for the read")
		}
		reading.Wait()
		f.w.data.SetFault(nil)
	})
}

func TestCheckedReadCosts(t *testing.T) {
	withCheckedFile(t, func(t *testing.T, f *versionFile, _ []byte) {
		buf := block.AlignedBuf(blockSize)
		defer block.FreeBuf(buf)
		expect := func(what string, size int64, isTransfer bool) {
			synctest.Wait() // for the writes that follow a commit
			before := f.w.data.Counters()
			must[[]byte](t)(f.readAt(chunk+blockSize, blockSize))
			if c := f.w.data.Counters(); c.Batches-before.Batches != 1 || c.BytesRead-before.BytesRead != size {
				t.Errorf("%s: %+v after %+v", what, c, before)
			}
			var x volume.Transfer
			if got := f.m.v().StartTransfer(&x, root, f.ino, 0, buf, false) && x.Finish(); got != isTransfer {
				t.Errorf("%s: a pipeline reads: %t", what, got)
			}
		}
		f.sync()
		expect("with checksums", chunk, false)
		f.overwrite(0)
		f.overwrite(chunk / blockSize)
		f.sync()
		expect("in a changed chunk", blockSize, true)
	})
}

func TestChangesCheckTheirEdges(t *testing.T) {
	withCheckedFile(t, func(t *testing.T, f *versionFile, data []byte) {
		v := f.m.v()
		f.w.data.Corrupt(f.placeOf(chunk+9000), 1)
		_, _, err := v.Write(root, f.ino, chunk+1, []byte("x"), 0)
		wantErr(t, "a write in the chunk", err, syscall.EIO)
		_, _, err = v.Write(root, f.ino, chunk-blockSize, make([]byte, 2*blockSize), volume.WriteDirect)
		wantErr(t, "a write that ends in it", err, syscall.EIO)
		_, err = v.Setattr(root, f.ino, &volume.SetAttr{Valid: volume.SetSize, Size: 2*chunk - 1})
		wantErr(t, "a truncation", err, syscall.EIO)
		wantErr(t, "a hole", v.Fallocate(root, f.ino, volume.FallocZeroRange, chunk, blockSize), syscall.EIO)
		f.m.write(t, f.ino, chunk, data[chunk:2*chunk])
		f.m.holds(t, "after a write of the whole chunk", f.ino, data)
		if list := must[[]format.BadChunk](t)(v.BadChunks(root, 0)); len(list) > 0 {
			t.Errorf("still bad: %+v", list)
		}
	})
}

func TestBadChunkAwaitsAgent(t *testing.T) {
	withCheckedFile(t, func(t *testing.T, f *versionFile, data []byte) {
		v, done := f.m.v(), make(chan error, 1)
		f.w.data.Corrupt(f.placeOf(chunk), 1)
		waitLong := func() {
			v.ExpectHealing()
			go func() { _, err := f.readAt(chunk, 10); done <- err }()
			for range 7 {
				time.Sleep(4 * time.Second)
				v.ExpectHealing()
			}
			synctest.Wait()
			if list := v.DataWaiting(0, 0, 9); len(list) != 1 || list[0].Iblock != chunk/blockSize {
				t.Errorf("waiters: %+v", list)
			}
		}
		waitLong()
		wantErr(t, "after the death of the agent", <-done, syscall.EIO)
		waitLong()
		other := f.w.quietMount()
		defer other.close()
		version := must[volume.Attr](t)(other.v().GetVersion(root, f.ino)).DataVersion
		must[int](t)(other.v().Stage(root, f.ino, version, chunk, blockSize, from(data[chunk:])))
		ok(t, <-done)
	})
}

func TestTablesGoWithTheirData(t *testing.T) {
	withCheckedFile(t, func(t *testing.T, f *versionFile, data []byte) {
		v := f.m.v()
		addMany := func(n uint64) {
			v.GiveChecksums()
			for i := range n {
				f.m.write(t, f.ino, int64(i+1)*format.TableSpan, []byte{1})
			}
		}
		expect := func(what string, want int) {
			t.Helper()
			if got := f.m.tables(t, f.ino); got != want {
				t.Errorf("%s: %d tables, want %d", what, got, want)
			}
		}
		addMany(200)
		expect("at first", 1+200+200) // the head, the tables, and a history for all but the first
		f.truncate(0)
		f.m.write(t, f.ino, 0, data)
		f.m.addSums(t, f.ino, data)
		expect("with a new version", 2)
		ok(t, v.SetHiddenXattr(root, f.ino, format.SumsPrefix+"7", format.AppendSums(nil, f.see()).With(0, 7), 0))
		expect("after the offer of an older agent", 2)
		ok(t, v.Release(root, f.ino, blockSize, blockSize, f.see()))
		must[[]byte](t)(f.readAt(0, blockSize)) // the chunk is partly offline
		ok(t, v.Release(root, f.ino, 0, 1<<20, f.see()))
		expect("after a release", 0)

		f.ino = f.m.create(t, "large", make([]byte, 9<<20)).Ino
		addMany(2099)
		user := &volume.Caller{Capable: func(*volume.Caller, int) bool { return false }}
		ok(t, v.Setxattr(user, f.ino, "user.room", nil, 0))
		wantErr(t, "a user's removal", v.Removexattr(user, f.ino, format.FirstSums), syscall.EPERM)
		ok(t, v.Removexattr(root, f.ino, format.FirstSums))
		expect("after the removal of the first", 0)
	})
}

// TestPowerCutsRaiseNoFalseAlarm cuts off 2,000 changes of files with checksums. The control
// overwrites in place, as the original does.
func TestPowerCutsRaiseNoFalseAlarm(t *testing.T) {
	rounds := 100
	if testing.Short() {
		rounds = 5
	}
	alarms, control := falseAlarms(t, rounds, false), falseAlarms(t, 5, true)
	t.Logf("false alarms: %d of %d, and %d of %d in place", alarms, rounds*cutFiles, control, 5*cutFiles)
	if alarms > 0 || control == 0 {
		t.Fail()
	}
}

const cutFiles = 20

func falseAlarms(t *testing.T, rounds int, inPlace bool) (alarms int) {
	rng := testenv.Rand(t)
	r := &versionRun{rng: rng, cut: rand.New(rand.NewPCG(rng.Uint64(), 0)), buf: block.AlignedBuf(8 * blockSize)}
	defer block.FreeBuf(r.buf)
	for round := range rounds {
		synctest.Test(t, func(t *testing.T) {
			r.t, r.w, r.image, r.files = t, newWorld(t, 2), nil, nil
			r.m = r.w.quietMount()
			data := random(rng, versionFileBlocks*blockSize-100)
			for i := range cutFiles {
				r.files = append(r.files, r.m.create(t, fmt.Sprint(i), data).Ino)
				r.m.addSums(t, r.files[i], data)
			}
			ok(t, r.m.v().Fsync(root, rootIno))
			for i, ino := range r.files {
				if inPlace {
					r.m.v().OverwriteInPlace(ino)
				}
				r.overwrite(ino, i)
			}
			// The power fails before the commit, or at any of its requests.
			r.left = 1 + min(round, 1)*rng.IntN(40)
			r.w.meta.SetFault(r.beforeIO)
			r.w.data.SetFault(r.beforeIO)
			r.m.close()
			r.mu.Lock()
			r.cutLocked()
			r.mu.Unlock()
			w := openWorld(t, r.image.meta, r.image.data)
			defer w.confirmDeath()()
			m := w.quietMount()
			for _, ino := range r.files {
				if _, err := m.v().ReadOnline(root, ino, 0, 0, make([]byte, len(data))); err != nil {
					alarms++
				}
			}
			m.close()
			w.check()
		})
	}
	return alarms
}

// overwrite changes a file in one of several ways. Only the first way needs a commit.
func (r *versionRun) overwrite(ino format.Ino, way int) {
	off := r.rng.Int64N((versionFileBlocks - 1) * blockSize)
	aligned, v := off&^(blockSize-1), r.m.v()
	switch {
	case way == 0:
		for b := range int64(versionFileBlocks / 2) {
			r.write(root, ino, 2*b*blockSize, r.blocks(1), volume.WriteDirect)
		}
	case way%5 == 0:
		r.write(root, ino, off, random(r.rng, 5000), 0)
	case way%5 == 1:
		r.transfer(ino, aligned)
		r.transfer(ino, 0)
	case way%5 == 2:
		r.write(&volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}, ino, aligned, r.blocks(2), 0)
	case way%5 == 3:
		must[volume.Attr](r.t)(v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(off)}))
		r.write(root, ino, off, r.blocks(8), volume.WriteDirect)
	default:
		ok(r.t, v.Fallocate(root, ino, volume.FallocZeroRange, off, 9000))
		r.write(root, ino, aligned+blockSize, r.blocks(1), volume.WriteDirect)
	}
}

// A database fills the page cache in random order.
func TestPagesReadTheirChunkOnce(t *testing.T) {
	withCheckedFile(t, func(t *testing.T, f *versionFile, data []byte) {
		pages := &volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}
		buf := block.AlignedBuf(2 * blockSize)
		defer block.FreeBuf(buf)
		read := func(off int) (fromDevice int64, _ error) {
			synctest.Wait()
			before := f.w.data.Counters().BytesRead
			n, err := f.m.v().Read(pages, f.ino, int64(off), buf)
			if err == nil && !bytes.Equal(buf[:n], data[off:min(off+len(buf), len(data))]) {
				t.Errorf("the read at %d has wrong bytes", off)
			}
			return f.w.data.Counters().BytesRead - before, err
		}
		for _, c := range []struct{ off, want int }{
			{blockSize, chunk}, {7 * blockSize, 2 * blockSize}, {chunk - blockSize, blockSize + chunk},
			{chunk - blockSize, 2 * blockSize},
		} {
			if got, err := read(c.off); got != int64(c.want) || err != nil {
				t.Errorf("the read at %d takes %d bytes from the device, want %d: %v", c.off, got, c.want, err)
			}
		}
		for off := 0; off < len(data); off += blockSize {
			must[int64](t)(read(off))
		}
		for _, rot := range []int{5000, chunk, len(data) - 1} {
			f.w.data.Corrupt(f.placeOf(int64(rot)), 1)
			if _, err := read(rot&^(blockSize-1) - blockSize); !errors.Is(err, syscall.EIO) {
				t.Errorf("a read of the rot at %d gives %v", rot, err)
			}
			f.w.data.Corrupt(f.placeOf(int64(rot)), 1)
		}
		data[0]++
		f.m.write(t, f.ino, 0, data[:1])
		f.m.addSums(t, f.ino, data)
		must[int64](t)(read(0))
	})
}
