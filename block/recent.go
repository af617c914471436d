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

	logged    map[int64]bool // the blocks that TakeRecent has returned; the same mutex guards it
	hasLogged atomic.Bool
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
		w.recent.logged[off] = true
		w.recent.hasLogged.Store(true)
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

// HasLogged reports whether TakeRecent has returned a block since the last call of ForgetLogged.
func (w *Writeback) HasLogged() bool { return w.recent.hasLogged.Load() }

// IsLogged reports whether one of the operations writes such a block. A replay of the log would
// take that write back.
func (w *Writeback) IsLogged(ops ...Op) bool {
	if !w.HasLogged() {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range ops {
		for at := 0; ops[i].Write && at < len(ops[i].Buf); at += format.SmallSize {
			if w.recent.logged[ops[i].Off+int64(at)] {
				return true
			}
		}
	}
	return false
}

// ForgetLogged says that no replay writes the blocks any more that TakeRecent has returned.
func (w *Writeback) ForgetLogged() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.recent.logged)
	w.recent.hasLogged.Store(false)
}
