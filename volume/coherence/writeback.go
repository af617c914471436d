// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"bytes"
	"slices"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// A mapping can read a page and make it dirty while a change that bypasses the page is under way.
// Writeback sends the whole page, and would undo that change. So until the change has dropped its
// pages, its bytes replace those of each writeback. A buffered write counts as such a change where
// its page was dropped and read again. See
// doc/design/locking.md#writes-beside-a-mapping.

// patch is the bytes of a change that the kernel's pages may lack.
type patch struct {
	ino format.Ino
	byteRange
	data []byte // nil stands for zeros

	of           *Transfer // a buffered write, which lacks only in the pages that it finds stale; or nil
	endsWithRead bool      // the change has returned, so a page that is read again has these bytes
}

// applyTo corrects data, which the kernel writes back at off.
func (p *patch) applyTo(off int64, data []byte) {
	if p.of == nil {
		p.applyWithin(p.byteRange, off, data)
		return
	}
	p.applyWithin(p.of.readBefore, off, data)
	p.applyWithin(p.of.readDuring, off, data)
}

func (p *patch) applyWithin(x byteRange, off int64, data []byte) {
	x = byteRange{max(x.from, p.from), min(x.to, p.to)}
	stale, at := Write{Off: off, N: int64(len(data))}.part(data, x)
	if p.data == nil {
		clear(stale)
	} else if stale != nil {
		copy(stale, p.data[at-p.from:])
	}
}

// writeback is a WRITE of dirty pages that is being served.
type writeback struct {
	ino    format.Ino
	bytes  byteRange
	served chan struct{}
}

// BeginWriteback puts the bytes of the protected writes into data, which the kernel writes back at
// off. end follows when data is in the file.
func (k *Cache) BeginWriteback(ino format.Ino, off int64, data []byte) (end func()) {
	own := writeback{ino, byteRange{off, off + int64(len(data))}, make(chan struct{})}
	s := k.transfers.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, ok := s.written[ino]; ok {
		f.mapped = true
		f.isTailWritten = f.isTailWritten || own.bytes.to%pageSize != 0
		s.written[ino] = f
	}
	for _, p := range s.patches {
		if p.ino == ino {
			p.applyTo(off, data)
		}
	}
	s.writebacks = append(s.writebacks, own)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.writebacks = slices.DeleteFunc(s.writebacks, func(x writeback) bool { return x == own })
		close(own.served)
	}
}

// protect keeps writeback from undoing a write of data at off, until [Transfer.End].
func (k *Cache) protect(t *Transfer, off int64, data []byte) {
	t.patch = patch{ino: t.ino, byteRange: byteRange{off, off + int64(len(data))}, data: data}
	if !t.bypass {
		t.patch.of = t
	}
	k.addPatch(&t.patch)
}

// addPatch also waits for writeback of these bytes that has begun.
func (k *Cache) addPatch(p *patch) {
	var earlier []chan struct{}
	s := k.transfers.shard(p.ino)
	s.mu.Lock()
	s.patches = append(s.patches, p)
	for _, w := range s.writebacks {
		if w.ino == p.ino && w.bytes.overlaps(p.byteRange) {
			earlier = append(earlier, w.served)
		}
	}
	s.mu.Unlock()
	for _, served := range earlier {
		k.tasks.Wait(noLimit, served, nil)
	}
}

func (a *transfers) removePatch(p *patch) {
	s := a.shard(p.ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removePatchLocked(p)
}

func (s *transferShard) removePatchLocked(p *patch) {
	s.patches = slices.DeleteFunc(s.patches, func(x *patch) bool { return x == p })
}

func (s *transferShard) endOutdatedPatchesLocked(read *Transfer) {
	s.patches = slices.DeleteFunc(s.patches, func(p *patch) bool {
		return p.endsWithRead && p.ino == read.ino && p.overlaps(byteRange{read.from, read.to})
	})
}

// Zero serves a request that makes zeros of the bytes [from, to) of a mappable file, which change
// does. The kernel clears its pages only after the reply, and may write them back before.
func (k *Cache) Zero(ino format.Ino, from, to int64, change func() error) error {
	p := &patch{ino: ino, byteRange: byteRange{from, to}}
	k.addPatch(p)
	defer k.transfers.removePatch(p)
	err := change()
	if err == nil {
		k.invalidatePages(ino, p.byteRange)
		k.conn.SyncPages([]format.Ino{ino})
	}
	return err
}

// isMapped reports whether the kernel has written pages of a file back since it was opened.
func (a *transfers) isMapped(ino format.Ino) (is bool) {
	a.updateWritten(ino, func(f *writtenFile) { is = f.mapped })
	return is
}

// isWritingBack reports whether a writeback of a file is being served.
func (a *transfers) isWritingBack(ino format.Ino) bool {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.writebacks, func(w writeback) bool { return w.ino == ino })
}

// settle follows [Cache.written] for a protected write, after which the file has size bytes. It
// reports whether mappings store to the file. The caller then waits for the writeback of the
// dropped pages.
//
// Writeback also clears a page behind the kernel's size, which grows only when the writing thread
// continues. So the kernel gets the new size now, and the page is dropped once more.
func (k *Cache) settle(t *Transfer, size uint64) (mapped bool) {
	mapped = k.transfers.isMapped(t.ino)
	if x := t.patch.byteRange; mapped && t.bypass && x.from%pageSize != 0 && uint64(x.to) == size {
		k.Grow(t.ino, size)
		k.invalidatePages(t.ino, tailOf(x.from))
	}
	return mapped
}

// keepPatch protects those bytes of a buffered write at off that lie in x, if need be beyond its
// reply. [Cache.flushPatched] has to follow.
func (k *Cache) keepPatch(ino format.Ino, off int64, data []byte, x byteRange) *patch {
	part, at := Write{Off: off, N: int64(len(data))}.part(data, x)
	p := &patch{ino: ino, byteRange: byteRange{at, at + int64(len(part))}, data: bytes.Clone(part)}
	if part != nil {
		k.addPatch(p)
	}
	return p
}

// flushPatched ends the protection of [Cache.keepPatch] when the pages have gone.
func (k *Cache) flushPatched(p *patch, isOver func(began time.Time) bool) {
	if p.data != nil && !k.tryFlush(p.ino, p.byteRange, isOver, func() { k.transfers.removePatch(p) }) {
		k.transfers.updateWritten(p.ino, func(*writtenFile) { p.endsWithRead = true })
	}
}

// dropReread drops the pages x of a protected write, which were read before it arrived.
func (k *Cache) dropReread(t *Transfer, x byteRange) {
	isOver := func(time.Time) bool { return true }
	if k.transfers.isMapped(t.ino) {
		isOver = lastPageWait.IsOver
	}
	k.flushPatched(k.keepPatch(t.ino, t.patch.from, t.patch.data, x), isOver)
}

// tryFlush drops the pages of a buffered write, waits until the dirty ones are written, and calls
// then. It reports whether that has happened. The kernel keeps a page that is not valid locked
// until the reply to the write, and that wait looks like one for a writeback which is on its way.
func (k *Cache) tryFlush(ino format.Ino, x byteRange, isOver func(began time.Time) bool, then func()) (done bool) {
	free := k.awaitUnlocked(ino, x)
	k.transfers.updateWritten(ino, func(f *writtenFile) { f.lateDrops++ })
	flushed, began := make(chan struct{}), time.Now()
	flush := func() {
		defer close(flushed)
		for _, x := range free {
			k.sendDrop(ino, x)
		}
		k.conn.SyncPages([]format.Ino{ino})
		then()
		k.transfers.updateWritten(ino, func(f *writtenFile) { f.lateDrops = max(f.lateDrops-1, 0) })
	}
	k.conn.Notify(nil, flush, func() bool { return !k.transfers.isWritingBack(ino) && isOver(began) })
	if !syncs.IsClosed(flushed) {
		return false
	}
	k.transfers.updateWritten(ino, func(f *writtenFile) { f.isTailWritten = false }) // no later write has begun
	return true
}
