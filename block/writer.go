// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"cmp"
	"slices"

	"scoutfs/base/invariants"
	"scoutfs/format"
)

// Writer has the dirty blocks of one transaction. Its methods must not run
// concurrently, but may run at the same time as methods of the cache. Dirty blocks stay
// in memory whatever the budget is, and readers of the cache find them by their
// reference. Several writers of one cache are independent: a writer must copy a dirty
// block of another one to change it.
type Writer struct {
	c     *Cache
	dirty map[*Block]*Block // maps each dirty block to the clean one that it replaces, or to nil

	isUnflushed bool // blocks were written since the last flush
}

// NewWriter returns a writer with no dirty blocks.
func (c *Cache) NewWriter() *Writer {
	return &Writer{c: c, dirty: make(map[*Block]*Block)}
}

// New returns a zeroed dirty block with a header of kind k, volume, blkno and a
// fresh seq. It is pinned for the caller, which must have allocated blkno.
func (w *Writer) New(blkno format.Blkno, k *Kind) *Block {
	b := w.add(blkno, k)
	clear(b.buf)
	w.setHeader(b)
	w.publish(b, nil)
	return b
}

// Copy returns a dirty block with the contents of src, which the caller has
// pinned, under another number and with a fresh seq. It is pinned for the caller.
// src is not changed and stays pinned. If it is clean, the copy replaces it: writing the
// copy drops src from the cache, so that a small transaction uses no memory afterwards.
// A later Read of src's reference reads the device.
func (w *Writer) Copy(src *Block, blkno format.Blkno) *Block {
	invariants.Check(!src.partial.Load(), "Copy of a block that is verified only in part")
	b := w.add(blkno, cmp.Or(src.kind.Full, src.kind))
	copy(b.buf, src.Bytes())
	w.setHeader(b)
	if src.owner.Load() != nil {
		src = nil // the block belongs to another writer
	}
	w.publish(b, src)
	return b
}

// add makes a dirty block that is not in the index yet.
func (w *Writer) add(blkno format.Blkno, k *Kind) *Block {
	b := newBlock(w.c, format.BlockRef{Blkno: blkno, Seq: w.c.o.Seq()}, k)
	b.owner.Store(w)
	b.ready.Store(true)
	return b
}

func (w *Writer) setHeader(b *Block) {
	*format.Overlay[format.BlockHeader](b.buf) = format.BlockHeader{
		Magic: b.kind.Magic, Fsid: w.c.o.Fsid, Seq: b.ref.Seq, Blkno: b.ref.Blkno,
	}
}

func (w *Writer) publish(b, replaced *Block) {
	w.dirty[b] = replaced
	w.c.stats.dirty.Add(1)
	w.c.insert(b)
}

// IsDirty reports whether b is a dirty block of this writer, which may be
// changed in place.
func (w *Writer) IsDirty(b *Block) bool { return b.owner.Load() == w }

// DirtyBlocks is how many blocks the next Write writes.
func (w *Writer) DirtyBlocks() int { return len(w.dirty) }

// Forget drops b unwritten, because it was freed in the transaction that made
// it. Callers that have it pinned may use it until their Release. Forget ignores a block
// that is not dirty in this writer.
func (w *Writer) Forget(b *Block) {
	if _, ok := w.dirty[b]; !ok {
		return
	}
	delete(w.dirty, b)
	w.c.events.BlockCacheForget.Add(1)
	w.c.stats.dirty.Add(-1)
	b.owner.Store(nil)
	w.c.remove(b)
}

// Discard drops all dirty blocks unwritten.
func (w *Writer) Discard() {
	for b := range w.dirty {
		w.Forget(b)
	}
}

// Write writes all dirty blocks, in one batch in the order of their numbers. When it
// returns they are clean. It does not flush the device. Write returns the
// first error; then all blocks stay dirty, whether they were written or not, and Write may
// be called again. Dirty blocks must not change meanwhile.
func (w *Writer) Write() error {
	err := w.write(nil)
	if err == nil {
		w.clean()
	}
	return err
}

// WriteFlush writes all dirty blocks as Write does and flushes the device, unless it has
// written nothing since its last flush: a failed flush is final, so a needless one does harm.
// After an error all blocks stay dirty. Dirty blocks must not change meanwhile.
func (w *Writer) WriteFlush() error { return w.WriteFlushWith(nil) }

// WriteFlushWith is WriteFlush for the blocks of two writers of one device, in one batch and
// with one flush. other may be nil.
func (w *Writer) WriteFlushWith(other *Writer) error {
	if err := w.write(other); err != nil {
		return err
	}
	if w.isUnflushed {
		if err := w.c.dev.Flush(); err != nil {
			return err
		}
		w.isUnflushed = false
	}
	w.clean()
	if other != nil {
		other.clean()
	}
	return nil
}

// write writes all dirty blocks, also those of other unless it is nil, and leaves them dirty.
func (w *Writer) write(other *Writer) error {
	var more map[*Block]*Block
	if other != nil {
		more = other.dirty
	}
	if len(w.dirty)+len(more) == 0 {
		return nil
	}
	blocks := make([]*Block, 0, len(w.dirty)+len(more))
	for b := range w.dirty {
		blocks = append(blocks, b)
	}
	for b := range more {
		blocks = append(blocks, b)
	}
	slices.SortFunc(blocks, func(x, y *Block) int { return cmp.Compare(x.ref.Blkno, y.ref.Blkno) })
	ops := make([]Op, len(blocks))
	for i, b := range blocks {
		if invariants.Enabled && b.kind.Verify != nil {
			err := b.kind.Verify(b.buf)
			invariants.Check(err == nil, "dirty %v block %d: %v", b.kind.Magic, b.ref.Blkno, err)
		}
		format.Overlay[format.BlockHeader](b.buf).CRC = format.Checksum(b.buf)
		ops[i] = Op{Write: true, Off: blockOff(b.ref.Blkno), Buf: b.buf}
	}
	if err := w.c.do(ops); err != nil {
		return err
	}
	w.isUnflushed = true
	return nil
}

// clean makes all dirty blocks, which have been written, evictable, and drops
// those that they replace.
func (w *Writer) clean() {
	n := int64(len(w.dirty))
	w.c.stats.written.Add(n)
	w.c.stats.dirty.Add(-n)
	for b, replaced := range w.dirty {
		b.owner.Store(nil)
		if replaced != nil {
			w.c.remove(replaced)
		}
	}
	clear(w.dirty)
	w.c.shrink()
}
