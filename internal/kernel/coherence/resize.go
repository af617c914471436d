// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"time"

	"scoutfs/format"
)

const (
	// maxResizeWait bounds the waits for the kernel to take a size, which needs microseconds.
	maxResizeWait = time.Second
	// maxShrinkWait is longer than any wait for the READ's page that may delay the kernel's size.
	maxShrinkWait = 3 * maxResizeWait
	maxWriteWait  = 5 * time.Millisecond // of a READ for a WRITE that may wait for it
	resizePoll    = 50 * time.Microsecond
)

// GrowUnlocked implements [Kernel]. The kernel sets the size before it locks the last
// page. A request that has this page locked waits for the cluster lock, whose holder waits for us.
//
// An empty last page stays behind, and costs a READ of its own. Dropping it would make the kernel
// ignore the reply to the GETATTR that is being served, even if the file has become shorter.
func (k *Cache) GrowUnlocked(ino format.Ino, size uint64) {
	last := int64(size) - 1
	if last < 0 || k.isReadOffline(ino, last) { // the kernel's size then reaches that page
		return
	}
	k.threads.AwaitReaders(ino) // a thread that still has a dropped last page would read behind its end
	k.growOrBlock(maxResizeWait, ino, size)
}

// isReadOffline reports whether the page at off is locked for a READ that may wait for hours.
func (k *Cache) isReadOffline(ino format.Ino, off int64) bool {
	read, _ := k.transfers.covering(ino, off)
	free, _, _ := k.transfers.unlocked(ino, []byteRange{{off, off + 1}})
	return read && len(free) == 0
}

// growOrBlock is [Conn].Grow, but does not wait for a request that has locked the last page: that
// may wait for a truncation or a revocation, and these for the caller. The kernel has set the size
// by then.
func (k *Cache) growOrBlock(limit time.Duration, ino format.Ino, size uint64) {
	k.threads.Notify(limit, func() { k.conn.Grow(ino, size) }, func() bool {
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
	if end := int64(size); end%pageSize != 0 && k.transfers.readRecently(ino) {
		k.tryInvalidate(ino, byteRange{end - 1, end}) // a dirty page is not written before the reply
	}
}

// dropOldEnd is called before a program is given the size of a file. That may include
// data of a write which the kernel's pages do not have, and which has not dropped them yet. A
// mapping would show zeros there.
func (k *Cache) dropOldEnd(ino format.Ino, size uint64, release func()) {
	if from, ok := k.transfers.writeAtEnd(ino, int64(size)); ok && k.MayHavePages(ino) {
		release()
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
	for _, t := range s.list {
		if t.ino == ino && t.write {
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

// Shrink implements [Kernel]. No notification makes a file shorter, but stat does. So
// the daemon calls it, through a descriptor of the thread that reads.
func (k *Cache) Shrink(ino format.Ino, thread int32, size func() uint64, tooLong func()) bool {
	k.NoteSize(ino, 0) // the reply to the READ can lower the size too
	file, ok := k.conn.Reopen(thread, ino)
	if !ok {
		return false
	}
	defer file.Close()
	k.transfers.forgetWaits(ino, thread)
	left := make(chan struct{})
	defer close(left)
	var asked chan struct{} // closed when the last stat has returned
	for began := time.Now(); time.Since(began) < maxShrinkWait; k.tasks.Wait(resizePoll, nil, nil) {
		appending := k.transfers.appending(ino) > 0 // it may count on from an older size
		unsettled := k.transfers.mayRaise(ino, size())
		late := unsettled && time.Since(began) < returnTime // the write may wait for the READ's page
		known, err := file.CachedSize()
		if err != nil {
			return false
		}
		want := size()
		if known <= want && !late {
			return !unsettled && !appending && !k.isOverlong(ino)
		}
		if _, writing := k.transfers.droppingWrite(ino); writing && time.Since(began) > maxWriteWait {
			k.markOverlong(ino) // the kernel takes no size during this write, which may wait for the READ's page
		}
		if k.isOverlong(ino) {
			tooLong()
			return false // AwaitTrueSize follows
		}
		if late || asked != nil && !isClosed(asked) {
			continue
		}
		own, err := file.Dup()
		if err != nil {
			return false
		}
		tooLong()
		done := make(chan struct{})
		asked = done
		k.tasks.Go(func() { k.stat(ino, own, want, left, done) })
	}
	return false
}
