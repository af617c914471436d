// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package srch

import (
	"encoding/binary"
	"slices"

	"scoutfs/format"
)

// padRange is how far before the last offset at which an entry may start the first one is made
// longer, unless the entries are few.
const padRange = 32 * MaxEntrySize

// fewEntries is how many entries of the usual size fill a block.
const fewEntries = format.SrchMaxStart / 8

// pad makes the last entry of the block, which starts at an offset, longer while a test wants one
// to start at the last offset at which it may. Each entry brings the rest nearer to a multiple of
// MaxEntrySize. If the block misses the offset, the next block tries. A file of few entries ends
// before it: a sorted file may have no entries that cancel each other.
func (w *sortedWriter) pad(at int) {
	left := format.SrchMaxStart - at
	if left == 0 {
		w.padding = false
	}
	if w.padding && left > 0 && (left <= padRange || w.few) {
		h := overlayBlock(w.b)
		enc := w.b.Bytes()[format.SrchHdrSize:][at:h.EntryBytes]
		h.EntryBytes = uint32(at + len(lengthen(enc, (left-1)%MaxEntrySize+1)))
	}
}

// atStop reports whether the head is where a test may want a merge to stop: at the last offset at
// which an entry may start, or at the last entry of a file that is too small to reach that offset.
func (r *sortedReader) atStop() bool {
	return r.in.Pos == format.SrchMaxStart ||
		r.in.File.Blocks == 1 && r.in.Pos+r.size == uint64(len(r.enc))
}

// lengthen codes an entry in n bytes if it has fewer, by high bytes of zero. Readers take
// the number of bytes of each difference as it is, so that the entry stays the same.
// See doc/reference/format.md#search-entries.
func lengthen(enc []byte, n int) []byte {
	lens, at := binary.LittleEndian.Uint16(enc), 2
	for i := 0; i < 12; i += 4 {
		l := int(lens >> i & 15)
		more := max(min(8-l, n-len(enc)), 0)
		enc = slices.Insert(enc, at+l, make([]byte, more)...)
		lens += uint16(more) << i
		at += l + more
	}
	binary.LittleEndian.PutUint16(enc, lens)
	return enc
}
