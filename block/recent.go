// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"slices"
	"sync/atomic"

	"scoutfs/format"
)

// MaxRecent is how many blocks [Writeback.TakeRecent] returns at most.
const MaxRecent = 64

// recent is what was written through a [Writeback] since the last call of TakeRecent.
type recent struct {
	offs      []int64     // of buffered blocks; the mutex of the Writeback guards it
	isPartial atomic.Bool // other blocks were written too
}

func (r *recent) addLocked(off int64) {
	switch {
	case r.isPartial.Load() || slices.Contains(r.offs, off):
	case len(r.offs) == MaxRecent:
		r.isPartial.Store(true)
	default:
		r.offs = append(r.offs, off)
	}
}

// TakeRecent appends the blocks that were written since its last call to blknos and data. If ok is
// false, some of them are not in memory, or there are too many. Only a Flush that follows the call
// then makes them durable.
func (w *Writeback) TakeRecent(blknos []format.Blkno, data []byte) (_ []format.Blkno, _ []byte, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	offs := w.recent.offs
	w.recent.offs = offs[:0]
	isGone := func(off int64) bool { return w.findLocked(off) == nil }
	if w.recent.isPartial.Swap(false) || slices.ContainsFunc(offs, isGone) {
		return blknos, data, false
	}
	for _, off := range offs {
		blknos = append(blknos, format.Blkno(off>>format.SmallShift))
		data = append(data, w.findLocked(off)...)
	}
	return blknos, data, true
}

// ForgetRecent is TakeRecent after a Flush, while nothing is written.
func (w *Writeback) ForgetRecent() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recent.offs = w.recent.offs[:0]
	w.recent.isPartial.Store(w.written.Load() != w.flushed.Load())
}
