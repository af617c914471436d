// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package srch

import (
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// sortedWriter appends ascending entries to a file and leaves out pairs of equal
// ones. It begins with a new data block and never leaves an empty one.
type sortedWriter struct {
	t *btree.Tx
	f *format.SrchFile
	o *CompactOptions

	b   *block.Block // the last one, pinned; nil: the next entry needs a new one
	buf []byte       // the bytes of b

	last format.SrchEntry // an entry that is held back, because an equal one may follow
	held bool             // last is valid

	padding bool // a block is to get an entry at the last offset
	few     bool // the entries may be too few to reach that offset without padding
}

// add takes the next entry.
func (w *sortedWriter) add(e *format.SrchEntry) error {
	if w.held && w.last == *e {
		w.held = false
		w.o.Counts.CompactRemovedEntry += 2
		return nil
	}
	if err := w.flush(); err != nil {
		return err
	}
	w.last, w.held = *e, true
	return nil
}

// flush writes the entry that is held back.
func (w *sortedWriter) flush() error {
	if !w.held {
		return nil
	}
	if w.full() {
		if err := w.grow(); err != nil {
			return err
		}
	}
	at := int(format.Overlay[format.SrchBlock](w.buf).EntryBytes)
	put(w.buf, w.f, &w.last)
	w.held = false
	w.pad(at)
	return nil
}

// full reports whether the next entry needs a new block.
func (w *sortedWriter) full() bool { return w.b == nil || isFull(w.buf) }

// grow starts a data block. It pins nothing during Pause, which may write the dirty
// blocks.
func (w *sortedWriter) grow() (err error) {
	w.close()
	if err := w.o.Pause(); err != nil {
		return err
	}
	if w.b, err = newTail(w.t, w.f); err == nil {
		w.buf = w.b.Bytes()
	}
	w.o.Counts.CompactDirtyBlock++
	return err
}

func (w *sortedWriter) close() {
	if w.b != nil {
		w.b.Release()
		w.b, w.buf = nil, nil
	}
}

// sortedReader reads a file's entries in order. in has the position of the head, so that
// another reader can continue there.
type sortedReader struct {
	c    *block.Cache
	in   *format.SrchInput
	b    *block.Block // has the head; nil at the end of the file
	enc  []byte       // the entries of b
	size uint64       // the length of the head's encoding
	head format.SrchEntry
}

// open finds the entry at in.Blk and in.Pos. None may be less than last.
func (r *sortedReader) open(last *format.SrchEntry) error {
	at, to := r.in.Blk, r.in.Pos
	r.in.Pos = 0
	if err := r.load(); err != nil {
		return err
	}
	for r.b != nil && r.in.Blk == at && r.in.Pos < to {
		if err := r.next(); err != nil {
			return err
		}
	}
	if r.b != nil && r.in.Pos != to && r.in.Pos != 0 {
		return corrupt(r.c, r.b.Blkno(), "no entry starts at %d", to)
	}
	if r.b != nil && Compare(&r.head, last) < 0 {
		return r.unsorted(last)
	}
	return nil
}

// next moves on to the next entry.
func (r *sortedReader) next() error {
	r.in.Pos += r.size
	if r.in.Pos < uint64(len(r.enc)) {
		return r.decode(&r.head)
	}
	r.in.Blk, r.in.Pos = r.in.Blk+1, 0
	return r.load()
}

// load reads the first entry from the start of block in.Blk on.
func (r *sortedReader) load() (err error) {
	r.close()
	for ; r.in.Blk < r.in.File.Blocks; r.in.Blk++ {
		if r.b, err = readData(r.c, &r.in.File, r.in.Blk); err != nil {
			return err
		}
		if h := overlayBlock(r.b); h.EntryNr > 0 {
			r.enc = r.b.Bytes()[format.SrchHdrSize:][:h.EntryBytes]
			return r.decode(new(format.SrchEntry))
		}
		r.close()
	}
	return nil
}

// decode sets the head to the entry at in.Pos. prev is the entry before it, to which the
// coded differences refer.
func (r *sortedReader) decode(prev *format.SrchEntry) error {
	e, n, err := DecodeEntry(r.enc[r.in.Pos:], prev)
	if err != nil {
		return corrupt(r.c, r.b.Blkno(), "entry at %d: %v", r.in.Pos, err)
	}
	last := r.head
	r.head, r.size = e, uint64(n)
	if Compare(&e, &last) < 0 {
		return r.unsorted(&last)
	}
	return nil
}

func (r *sortedReader) unsorted(last *format.SrchEntry) error {
	return corrupt(r.c, r.b.Blkno(), "entry %v of a sorted file comes after %v", r.head, *last)
}

func (r *sortedReader) close() {
	if r.b != nil {
		r.b.Release()
		r.b, r.enc = nil, nil
	}
}

// leastReader returns the one with the least head, nil if all are at their ends.
func leastReader(in []sortedReader) (least *sortedReader) {
	for i := range in {
		if r := &in[i]; r.b != nil && (least == nil || Compare(&r.head, &least.head) < 0) {
			least = r
		}
	}
	return least
}
