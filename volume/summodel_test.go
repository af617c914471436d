// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
	"scoutfs/volume"
)

// sumModel changes files at random on two mounts with an archive, and ends with a power cut or a
// killed daemon. Nothing rots. So each failed read is a false alarm, and each chunk that a mount
// would heal from a copy must still have the bytes of that copy.
type sumModel struct {
	versionRun
	copies map[format.Ino][]modelCopy
	fails  atomic.Bool // the next write of the data device fails after it has taken effect
	counts *sumCounts
}

type modelCopy struct {
	version uint64
	data    []byte
}

type sumCounts struct{ steps, cuts, healable, alarms, takenBack int }

const modelChunks = 12

// TestSumModel has a control, in which a dead mount counts as alive.
func TestSumModel(t *testing.T) {
	rng := testenv.Rand(t)
	var real, control sumCounts
	for real.cuts < testenv.Size(60, 8) && !t.Failed() {
		synctest.Test(t, func(t *testing.T) { playSumModel(t, rng, &real, nil) })
	}
	lives := func(format.Rid) (bool, error) { return true, nil }
	for control.alarms == 0 && control.cuts < 500 {
		synctest.Test(t, func(t *testing.T) { playSumModel(t, rng, &control, lives) })
	}
	t.Logf("%+v; the control: %+v", real, control)
	if real.alarms > 0 || real.takenBack > 0 || real.healable == 0 || control.alarms == 0 {
		t.Fail()
	}
}

// archiveMount has an intent log, and gives checksums to new data. It commits only for a reason.
func (w *world) archiveMount(isMounted func(format.Rid) (bool, error)) *mount {
	m := w.mount(mountOptions{
		meta: w.meta, data: submitter{w.data},
		txn: func(o *txn.Options) { o.CommitInterval = time.Hour },
		vol: func(o *volume.Options) { o.IsMounted = isMounted },
	})
	m.v().GiveChecksums()
	return m
}

func playSumModel(t *testing.T, rng *rand.Rand, counts *sumCounts, isMounted func(format.Rid) (bool, error)) {
	r := &sumModel{copies: make(map[format.Ino][]modelCopy), counts: counts}
	r.t, r.rng, r.cut, r.w = t, rng, rand.New(rand.NewPCG(rng.Uint64(), 0)), newWorld(t, 2)
	r.buf = block.AlignedBuf(2 * chunk)
	defer block.FreeBuf(r.buf)
	r.m, r.other = r.w.archiveMount(nil), r.w.archiveMount(nil)
	for i, size := range []int{0, 5000, 3 * chunk, modelChunks*chunk - 100} {
		r.files = append(r.files, r.m.create(t, fmt.Sprint(i), random(rng, size)).Ino)
	}
	ok(t, r.m.v().Fsync(root, r.files[0]))
	r.left = 1 + rng.IntN(1500)
	r.w.meta.SetFault(r.beforeIO)
	r.w.data.SetFault(r.beforeIO)
	for limit := 1 + rng.IntN(150); limit > 0 && !r.isCut(); limit-- {
		counts.steps++
		r.step(pick(rng, r.files))
	}
	if rng.IntN(2) == 0 {
		r.overwriteAllChunks(r.files[3])
	}
	if rng.IntN(2) == 0 { // the device has all that the daemon has written
		ok(t, r.m.Data.Flush())
	}
	r.mu.Lock()
	r.cutLocked()
	r.mu.Unlock()
	r.other.close()
	r.m.close()

	counts.cuts++
	w := openWorld(t, r.image.meta, r.image.data)
	defer w.confirmDeath()()
	r.mu.Lock() // the server of the first world still writes
	r.w, r.image, r.left = w, nil, -1
	r.mu.Unlock()
	r.m, r.other = w.archiveMount(isMounted), w.archiveMount(isMounted)
	for _, ino := range r.files {
		if !r.judge(r.m, ino) || isMounted != nil {
			continue
		}
		for range 5 {
			r.step(ino)
		}
		r.copy(r.m, ino, true)
		if gaps := r.m.gaps(t, ino, 0); len(gaps) > 0 {
			t.Errorf("after the archiver's read, %v of inode %d lack checksums", gaps, ino)
		}
		r.judge(r.other, ino)
	}
	r.other.close()
	r.m.close()
	w.check()
}

// judge reports whether a file can be read.
func (r *sumModel) judge(m *mount, ino format.Ino) bool {
	now := make([]byte, must[volume.Attr](r.t)(m.v().Getattr(root, ino)).Size)
	if _, err := m.v().ReadOnline(root, ino, 0, 0, now); err != nil {
		r.t.Logf("inode %d: %v", ino, err)
		r.counts.alarms++
		return false
	}
	extents := must[[]volume.Extent](r.t)(m.v().Extents(root, ino, 0, 10000))
	for _, c := range r.copies[ino] {
		gaps := m.gaps(r.t, ino, c.version)
		for off := uint64(0); off < uint64(min(len(now), len(c.data))); off += blockSize {
			end := min(off+blockSize, uint64(len(now)), uint64(len(c.data)))
			isGap := slices.ContainsFunc(gaps, func(g format.Gap) bool { return g.Off <= off && off < g.End })
			isWritten := slices.ContainsFunc(extents, func(e volume.Extent) bool {
				return e.Flags == 0 && e.Iblock <= off/blockSize && off/blockSize < e.Iblock+e.Blocks
			})
			if isGap || !isWritten {
				continue
			}
			r.counts.healable++
			if !bytes.Equal(now[off:end], c.data[off:end]) {
				r.t.Logf("inode %d would get the bytes at %d of version %d back", ino, off, c.version)
				r.counts.takenBack++
			}
		}
	}
	return true
}

// copy reads a file as the archiver does.
func (r *sumModel) copy(m *mount, ino format.Ino, isAtRest bool) {
	a := must[volume.Attr](r.t)(m.v().GetVersion(root, ino))
	data := make([]byte, a.Size)
	if _, err := m.v().ReadOnline(root, ino, 0, 0, data); err != nil {
		r.counts.alarms++
		return
	}
	seen := pick(r.rng, []uint64{0, a.DataVersion})
	if !isAtRest {
		r.change(ino)
	}
	m.v().SumRead(root, ino, seen, 0, data)
	if !r.isCut() {
		r.copies[ino] = append(r.copies[ino], modelCopy{a.DataVersion, data})
	}
}

func (r *sumModel) step(ino format.Ino) {
	switch v := r.m.v(); r.rng.IntN(24) {
	case 0:
		r.copy(r.m, ino, r.rng.IntN(2) == 0)
	case 1:
		r.copy(r.other, ino, true)
	case 2:
		r.judge(pick(r.rng, []*mount{r.m, r.m, r.other}), ino)
	case 3:
		r.m, r.other = r.other, r.m
	case 4, 5:
		ok(r.t, v.Fdatasync(root, ino))
	case 6:
		ok(r.t, v.Commit(root))
	case 7:
		r.releaseAndStage(ino)
	case 8:
		r.overwriteAllChunks(ino)
	case 9:
		if r.rng.IntN(4) == 0 {
			r.m.changeAsOlder(r.t, ino)
			ok(r.t, v.Commit(root))
		} else {
			time.Sleep(2 * time.Minute) // the open runs are closed
		}
	default:
		r.change(ino)
	}
}

// overwriteAllChunks works as a database does, so that chunks are overwritten inside of open runs.
func (r *sumModel) overwriteAllChunks(ino format.Ino) {
	v := r.m.v()
	v.MakeBusy(ino)
	size := int(must[volume.Attr](r.t)(v.Getattr(root, ino)).Size)
	for i, n := range r.rng.Perm(size / chunk) {
		r.write(root, ino, int64(n*chunk), r.blocks(2), volume.WriteDirect|volume.WriteDataSync)
		if i < 3 {
			ok(r.t, v.Commit(root))
		}
		if r.rng.IntN(8) == 0 {
			return
		}
	}
}

func (r *sumModel) releaseAndStage(ino format.Ino) {
	v := r.m.v()
	a, data := must[volume.Attr](r.t)(v.GetVersion(root, ino)), r.m.read(r.t, ino)
	// After a power cut in between, the file would stay offline.
	r.mu.Lock()
	left := r.left
	r.left = -1
	r.mu.Unlock()
	ok(r.t, v.Release(root, ino, uint64(r.rng.IntN(3)*blockSize), 1<<30, a.DataVersion))
	for off := 0; off < len(data); {
		n := min(pick(r.rng, []int{3 * blockSize, chunk, 5 * chunk}), len(data)-off)
		must[int](r.t)(v.Stage(root, ino, a.DataVersion, uint64(off), n, from(data[off:])))
		off += n
	}
	ok(r.t, v.Commit(root))
	r.mu.Lock()
	r.left = left
	r.mu.Unlock()
}

func (r *sumModel) change(ino format.Ino) {
	t, rng, v := r.t, r.rng, r.m.v()
	size := int64(must[volume.Attr](t)(v.Getattr(root, ino)).Size)
	limit := min(size+chunk, modelChunks*chunk)
	off, n := rng.Int64N(limit), 1+rng.Int64N(pick(rng, []int64{100, 3 * blockSize, 2 * chunk}))
	aligned := off &^ (pick(rng, []int64{blockSize, chunk}) - 1)
	switch rng.IntN(12) {
	case 0, 1:
		r.write(root, ino, off, random(rng, int(n)), 0)
	case 2:
		r.write(root, ino, aligned, r.blocks(pick(rng, []int{2, 64})), volume.WriteDirect)
	case 3:
		r.write(fromMapping, ino, aligned, r.blocks(2), 0)
	case 4, 5:
		r.write(root, ino, min(size, limit), random(rng, int(n)), pick(rng, []uint32{0, volume.WriteSync}))
	case 6:
		r.transfer(ino, aligned)
	case 7:
		cut := pick(rng, []int64{0, off, aligned, limit, size, max(size-n, 0)})
		must[volume.Attr](t)(v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(cut)}))
	case 8, 9:
		modes := []uint32{0, volume.FallocZeroRange, volume.FallocPunchHole | volume.FallocKeepSize}
		ok(t, v.Fallocate(root, ino, pick(rng, modes), pick(rng, []int64{off, aligned}), pick(rng, []int64{n, chunk})))
	case 10:
		r.move(ino, aligned, size)
	case 11:
		r.failWrite(ino, aligned)
	}
}

// move moves a part of a file into a hole of another one.
func (r *sumModel) move(ino format.Ino, off, size int64) {
	v, to := r.m.v(), pick(r.rng, r.files)
	n := min(pick(r.rng, []int64{2 * blockSize, chunk, 3 * chunk}), size-off)
	if to == ino || n <= 0 {
		return
	}
	at := r.rng.Int64N(modelChunks*chunk) &^ (pick(r.rng, []int64{blockSize, chunk}) - 1)
	ok(r.t, v.Fallocate(root, to, volume.FallocPunchHole|volume.FallocKeepSize, at, n+blockSize))
	move := volume.Move{From: ino, To: to, FromOff: uint64(off), ToOff: uint64(at), Len: uint64(n)}
	ok(r.t, v.MoveBlocks(root, &move))
}

// failWrite makes a write fail whose first block has reached the device.
func (r *sumModel) failWrite(ino format.Ino, off int64) {
	ok(r.t, r.m.Data.Flush())
	synctest.Wait()
	data := r.blocks(2)
	r.fails.Store(true)
	r.w.data.SetFault(func(op simdisk.FaultOp) error {
		if !op.Write || op.Len != len(data) || !r.fails.Swap(false) {
			return r.beforeIO(op)
		}
		r.w.data.Corrupt(op.Off, 1)
		return simdisk.ErrInjected
	})
	_, _, _ = r.m.v().Write(root, ino, off, data, volume.WriteDirect)
	r.w.data.SetFault(r.beforeIO)
}
