// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"

	"scoutfs/format"
)

// GrowUnlocked implements [Kernel]. The kernel sets the size before it locks the last
// page. A request that has this page locked waits for the cluster lock, whose holder waits for us.
//
// An empty last page stays behind, and costs a READ of its own.
func (k *Cache) GrowUnlocked(ino format.Ino, size uint64) { k.growOrBlock(pageWait, ino, size) }

// Cover implements [Kernel]. A notification would wait for the page of a READ, which costs more
// than a look at the kernel's copy.
func (k *Cache) Cover(ino format.Ino, thread int32, end uint64) (least uint64) {
	p := k.pending.begin(ino).lower(end)
	defer p.end()
	if known, ok := k.kernelSize(ino, thread); ok && known >= int64(end) {
		return uint64(known)
	}
	least = p.Take()
	k.GrowUnlocked(ino, least)
	return least
}

// kernelSize returns the size that the kernel has of a file that a thread uses.
func (k *Cache) kernelSize(ino format.Ino, thread int32) (size int64, ok bool) {
	file, ok := k.conn.Open(ino, thread)
	if !ok {
		return 0, false
	}
	defer file.Close()
	have, err := file.Cached()
	return int64(have.Size), err == nil
}

// growOrBlock is [Conn].Grow, but does not wait for a request that has locked the last page: that
// may wait for a truncation or a revocation, and these for the caller. The kernel has set the size
// by then.
func (k *Cache) growOrBlock(limit *Limit, ino format.Ino, size uint64) {
	k.conn.Notify(limit, func() { k.conn.Grow(ino, size) }, func() bool {
		read, written := k.transfers.covering(ino, int64(size)-1)
		return read || written
	})
}

// Truncated must be called before the reply to a truncation. The kernel then clears the last page
// behind the new end, while a thread that has seen the old size may still copy from it. So that
// page is dropped first if the file is being read.
func (k *Cache) Truncated(ino format.Ino, size uint64) {
	k.pending.truncated(k.tasks, ino, size)
	k.transfers.noteReturn(ino)
	k.appendEnds.set(ino, appendEnd{})
	if end := int64(size); end%pageSize != 0 && k.transfers.mayHaveRead(ino) {
		k.tryInvalidate(ino, byteRange{end - 1, end}) // a dirty page is not written before the reply
	}
}

// dropOldEnd is called before a program is given the size of a file. That may include
// data of a write which the kernel's pages do not have, and which has not dropped them yet. A
// mapping would show zeros there.
func (k *Cache) dropOldEnd(ino format.Ino, size uint64) {
	if from, ok := k.transfers.writeAtEnd(ino, int64(size)); ok && k.MayHavePages(ino) {
		k.dropForWrites(ino, func() { k.invalidatePages(ino, byteRange{from, maxOffset}) })
	}
}

// dropForWrites calls drop, which removes pages that the present writes of a file have made stale.
// It waits only until those writes end, since they have dropped their pages by then. The kernel can
// then lock the pages for later requests, which may wait for the caller.
func (k *Cache) dropForWrites(ino format.Ino, drop func()) {
	writes, dropped := k.transfers.endsOfWrites(ino), make(chan struct{})
	k.tasks.Go(func() {
		defer close(dropped)
		drop()
	})
	for _, ended := range writes {
		k.tasks.Wait(noLimit, dropped, ended)
	}
}

// endsOfWrites returns channels that are closed when the present writes of a file end.
func (a *transfers) endsOfWrites(ino format.Ino) (ends []<-chan struct{}) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.writes {
		if t.ino == ino {
			ends = append(ends, t.servedLocked())
		}
	}
	return ends
}

// writeAtEnd returns the first page of the writes that may have given a file its size, and whose
// pages may be stale.
func (a *transfers) writeAtEnd(ino format.Ino, size int64) (from int64, ok bool) {
	return a.firstWrite(ino, func(t *Transfer) bool {
		stale := t.bypass || t.readDuring.to > 0 || t.readBefore.to > 0
		return stale && !t.waiting && t.off < size && (t.append || t.off+t.n >= size)
	})
}

// appending returns how many bytes the appends to a file have that are being served.
func (a *transfers) appending(ino format.Ino) (n int64) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.list {
		if t.ino == ino && t.append && !t.waiting {
			n += t.n
		}
	}
	return n
}

// covering reports whether the page at off is locked for a READ, or for a WRITE.
func (a *transfers) covering(ino format.Ino, off int64) (read, written bool) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	has := func(write bool) bool {
		return slices.ContainsFunc(s.list, func(t *Transfer) bool {
			l := t.locked()
			return t.ino == ino && t.write == write && l.from <= off && off < l.to
		})
	}
	return has(false), has(true)
}
