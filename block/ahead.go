// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/format"
)

// MaxAhead is how many bytes a [Writeback] keeps of what it has read ahead.
const MaxAhead = 32 << 20

// ahead has blocks that were read before anything asked for them. Each serves one read. A write
// through the [Writeback] drops its blocks. Writes of other hosts are the business of the caller,
// who reads under a lock, names that as the owner, and drops its blocks when the lock goes.
type ahead struct {
	isUsed atomic.Bool // blocks is not empty

	mu     sync.Mutex
	blocks map[int64]*aheadRun // by offset; guarded by mu
	runs   []*aheadRun         // oldest first; guarded by mu
	bytes  int                 // their memory; guarded by mu
}

// aheadRun is neighbouring blocks. The mutex of [ahead] guards its fields.
type aheadRun struct {
	owner  uint64
	off    int64
	buf    []byte
	left   int // how many of its blocks are in the map
	isRead bool
}

// Range is blocks of the data device.
type Range struct {
	Start  format.Blkno
	Blocks uint64
}

// ReadAhead reads some blocks in one batch, unless it has them already. It ignores errors, which a
// later read meets again.
func (w *Writeback) ReadAhead(owner uint64, ranges []Range) {
	w.mu.Lock()
	runs := w.ahead.reserve(owner, ranges, func(off int64) bool { return w.findLocked(off) != nil })
	w.mu.Unlock()
	if len(runs) == 0 {
		return
	}
	ops := make([]Op, len(runs))
	for i, r := range runs {
		ops[i] = Op{Off: r.off, Buf: r.buf}
	}
	_ = w.Device.Do(ops)
	w.ahead.finish(runs, ops)
}

// reserve enters the blocks before they are read, so that a write meanwhile drops them.
func (a *ahead) reserve(owner uint64, ranges []Range, isDirty func(off int64) bool) (runs []*aheadRun) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.blocks == nil {
		a.blocks = make(map[int64]*aheadRun)
	}
	var last *aheadRun
	for _, x := range ranges {
		for b := range x.Blocks {
			off := int64(uint64(x.Start)+b) << format.SmallShift
			if a.blocks[off] != nil || isDirty(off) {
				continue
			}
			continues := last != nil && last.off+int64(last.left)<<format.SmallShift == off && last.left < chunkBlocks
			if !continues {
				last = &aheadRun{owner: owner, off: off}
				runs = append(runs, last)
			}
			last.left++
			a.blocks[off] = last
		}
	}
	for _, r := range runs {
		r.buf = AlignedBuf(r.left << format.SmallShift)
		a.bytes += cap(r.buf)
	}
	a.runs = append(a.runs, runs...)
	a.isUsed.Store(len(a.blocks) > 0)
	return runs
}

func (a *ahead) finish(runs []*aheadRun, ops []Op) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, r := range runs {
		if ops[i].Err != nil {
			a.dropRunLocked(r)
		}
		r.isRead = true
	}
	a.sweepLocked()
}

// sweepLocked frees the runs that have no blocks left, and then the oldest ones beyond the limit.
func (a *ahead) sweepLocked() {
	a.runs = slices.DeleteFunc(a.runs, a.freeLocked)
	a.runs = slices.DeleteFunc(a.runs, func(r *aheadRun) bool {
		if a.bytes > MaxAhead && r.isRead {
			a.dropRunLocked(r)
		}
		return a.freeLocked(r)
	})
}

// freeLocked frees the memory of a run that nothing needs.
func (a *ahead) freeLocked(r *aheadRun) (isFreed bool) {
	if r.left > 0 || !r.isRead {
		return false
	}
	a.bytes -= cap(r.buf)
	FreeBuf(r.buf)
	return true
}

func (a *ahead) dropRunLocked(r *aheadRun) {
	for at := 0; at < len(r.buf) && r.left > 0; at += format.SmallSize {
		if a.blocks[r.off+int64(at)] == r {
			a.dropLocked(r.off + int64(at))
		}
	}
}

func (a *ahead) dropLocked(off int64) {
	if r := a.blocks[off]; r != nil {
		r.left--
		delete(a.blocks, off)
		a.isUsed.Store(len(a.blocks) > 0)
	}
}

// forget drops the blocks of writes that have happened.
func (a *ahead) forget(ops ...Op) {
	if !a.isUsed.Load() {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, op := range ops {
		if op.Write {
			a.dropOpLocked(op)
		}
	}
}

func (a *ahead) dropOpLocked(op Op) {
	for at := 0; at < len(op.Buf); at += format.SmallSize {
		a.dropLocked(op.Off + int64(at))
	}
}

// TakeAhead serves reads from the blocks that were read ahead for an owner, if it has all of them.
func (w *Writeback) TakeAhead(owner uint64, ops []Op) (ok bool) {
	a := &w.ahead
	if !a.isUsed.Load() {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, op := range ops {
		for at := 0; at < len(op.Buf); at += format.SmallSize {
			r := a.blocks[op.Off+int64(at)]
			if r == nil || !r.isRead || r.owner != owner {
				return false
			}
		}
	}
	for _, op := range ops {
		for at := 0; at < len(op.Buf); at += format.SmallSize {
			off := op.Off + int64(at)
			r := a.blocks[off]
			copy(op.Buf[at:][:format.SmallSize], r.buf[off-r.off:])
		}
	}
	for _, op := range ops {
		a.dropOpLocked(op)
	}
	return true
}

// DropAhead drops the blocks of an owner.
func (w *Writeback) DropAhead(owner uint64) {
	a := &w.ahead
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.runs {
		if r.owner == owner {
			a.dropRunLocked(r)
		}
	}
	a.sweepLocked()
}
