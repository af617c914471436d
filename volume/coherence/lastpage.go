// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"bytes"

	"scoutfs/format"
)

// A buffered WRITE has its data in the kernel's page, and a valid page is not locked meanwhile. The
// kernel clears the last page behind its size, which grows only when the writing thread continues.
// A stat that lowers the size does that (clearedwrite.go), and so does the writeback of a mapping
// in Linux 6.17 and 6.18. That can hit the data on its way to the daemon, or the page afterwards.
//
// So zeros in those bytes are read again from the buffer of the caller, and the page is dropped
// before the reply. See doc/design/locking.md#writes-beside-a-mapping.

// noteTail records a READ that has brought the last page of a file. Only a READ makes that page
// valid, since a write of a part of a page does not.
func (r *Refs) noteTail(ino format.Ino) {
	r.withKept(ino, func(k *keptGroup, _ int32) { k.tails.Set(ino) })
}

// takeTail precedes a drop of the last page, and reports whether that page may be valid.
func (r *Refs) takeTail(ino format.Ino) (mayBeValid bool) {
	r.withKept(ino, func(k *keptGroup, _ int32) {
		mayBeValid = k.tails.Has(ino)
		k.tails.Clear(ino)
	})
	return mayBeValid
}

// SeemsCached reports whether the kernel has read the last page of a file, and was not told to drop
// it. That is only a hint.
func (r *Refs) SeemsCached(ino format.Ino) (seems bool) {
	r.withKept(ino, func(k *keptGroup, _ int32) { seems = k.tails.Has(ino) })
	return seems
}

// ExposeTail sets w.Tail if w.Mappable is true. size reads the size of the file.
func (r *Rules) ExposeTail(w *Write, size func() (uint64, error)) {
	end, err := size() // it waits for the end of a revocation, which may write the page back
	if err == nil && tailOf(int64(end)).overlaps(w.bytes()) {
		w.Tail, w.isTailRead = int64(end), r.Refs.takeTail(w.Ino)
	}
}

// mayHaveMetWriteback reports whether a write may have gone into a valid last page although a drop
// of that page had begun. The drop has then written the page back, or has not ended yet.
func (a *transfers) mayHaveMetWriteback(ino format.Ino) (may bool) {
	a.updateWritten(ino, func(f *writtenFile) {
		may = f.isTailWritten || f.mapped && f.lateDrops > 0
		f.isTailWritten = false
	})
	return may
}

// restoreZeros makes sure that the zeros of a buffered write are the program's own, and reports
// whether it could. It also returns the bytes that the kernel may clear in its page.
func (k *Cache) restoreZeros(w Write, data []byte) (exposed byteRange, ok bool) {
	hasZero := func(x byteRange) bool {
		suspect, _ := w.part(data, x)
		return bytes.IndexByte(suspect, 0) >= 0
	}
	if w.Tail > 0 && (k.transfers.mayHaveMetWriteback(w.Ino) || w.isTailRead) {
		exposed = tailOf(w.Tail)
	}
	cleared := k.transfers.clearedBytes(w)
	isCleared := hasZero(cleared)
	switch {
	case isCleared:
		cleared.extend(exposed)
		exposed = cleared
	case !hasZero(exposed):
		return exposed, true
	case k.isNeverWrittenBack(w.Ino, exposed):
		return exposed, true
	}
	suspect, at := w.part(data, exposed)
	isRestored := w.Caller != nil && w.Caller.Restore(suspect, at)
	// Without any writeback, the page was most likely locked for this write, and so not dirty.
	return exposed, isRestored || !isCleared && !k.transfers.isMapped(w.Ino)
}

// isNeverWrittenBack reports whether no writeback of the pages in x has begun since their file was
// opened. The request of one may still be on its way.
func (k *Cache) isNeverWrittenBack(ino format.Ino, x byteRange) bool {
	if k.transfers.isMapped(ino) {
		return false
	}
	return k.tryFlush(ino, x, lastPageWait.IsOver, func() {}) && !k.transfers.isMapped(ino)
}
