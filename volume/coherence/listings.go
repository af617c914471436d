// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"os"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/format"
)

// The kernel can keep the listing of a directory in the directory's pages. It adds the entries of a
// reply when the thread continues, which may be after an invalidation. But it uses the pages only
// when an empty reply has ended the listing, and starts anew if the first page is missing.
//
// Only one handle of a directory at a time may use these pages. So when that handle asks for the
// end, the kernel has stored all earlier replies, and the pages can be dropped if they are wrong.
// See doc/design/locking.md#listings.

// maxListings bounds the listings of closed directories that the mount remembers, to about 8 MiB.
const maxListings = 1 << 15

// listings are the directories whose pages the kernel may use.
type listings struct {
	// losses counts, by [lossSlot], the events after which the kernel needs a request to stat an
	// inode. A listing from the daemon brings the attributes of many inodes in one request.
	losses [format.LockGroup]atomic.Uint32

	mu     sync.Mutex
	open   map[format.Ino]*listing // guarded by mu
	closed map[format.Ino]*listing // guarded by mu
}

// listing describes what the pages of a directory hold. The mutex of the listings guards it.
type listing struct {
	handle  uint64
	version uint64    // the version of the directory
	stale   bool      // the kernel must not complete it any more
	dropped sync.Once // lets only one invalidation drop the pages

	next   uint64    // the offset that follows the entries which were sent
	size   int       // bytes that they take in the pages
	slots  GroupBits // the lossSlot of each entry's inode
	losses uint32    // the sum that these slots had
}

// lossSlot is shared by the inodes of a lock group, and by those of some other groups.
func lossSlot(ino format.Ino) format.Ino { return format.Ino(group(ino) % format.LockGroup) }

// NoteLoss records that the kernel has forgotten an inode, or some of its attributes.
func (k *Cache) NoteLoss(ino format.Ino) { k.listings.losses[lossSlot(ino)].Add(1) }

func (t *listings) hasLosses(l *listing) bool {
	var sum uint32
	for _, slot := range l.slots.list(0) {
		sum += t.losses[slot].Load()
	}
	return sum != l.losses
}

// Directory is the state of a directory under its cluster lock.
type Directory struct {
	Ino      format.Ino
	Known    bool   // the mount has the lock, and the inode in memory
	Version  uint64 // changes with each entry, and with the parent
	AtimeDue bool   // a listing has to move the time of last access
}

// OpenListing reports whether a new handle may use the pages of a directory, and whether the
// kernel may keep those that it has.
func (k *Cache) OpenListing(d Directory, handle uint64) (use, keep bool) {
	t := &k.listings
	t.mu.Lock()
	defer t.mu.Unlock()
	if !d.Known || t.open[d.Ino] != nil {
		return false, true
	}
	l := t.closed[d.Ino]
	delete(t.closed, d.Ino)
	keep = l != nil && l.version == d.Version && !d.AtimeDue && !t.hasLosses(l)
	if !keep {
		l = &listing{version: d.Version}
	}
	l.handle = handle
	t.open[d.Ino] = l
	return true, keep
}

// ofLocked returns the listing of a handle, or nil if that does not use the pages.
func (t *listings) ofLocked(dir format.Ino, handle uint64) *listing {
	if l := t.open[dir]; l != nil && l.handle == handle {
		return l
	}
	return nil
}

// Entry is a directory entry in a reply.
type Entry struct {
	Ino     format.Ino // 0 if the reply has no attributes of it
	NameLen int
	Next    uint64 // the offset of what follows it
}

// ExtendListing precedes a reply with the entries from an offset on.
func (k *Cache) ExtendListing(dir format.Ino, handle, offset uint64, entries []Entry) {
	t := &k.listings
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.ofLocked(dir, handle)
	if l == nil {
		return
	}
	for _, e := range entries {
		if offset == l.next { // the kernel asks again for entries that did not fit its caller's buffer
			l.next, l.size = e.Next, sizeWithEntry(l.size, e.NameLen)
		}
		offset = e.Next
		if slot := lossSlot(e.Ino); e.Ino != 0 && !l.slots.Has(slot) {
			l.slots.Set(slot)
			l.losses += t.losses[slot].Load()
		}
	}
}

// sizeWithEntry adds a fuse_dirent to the size of a listing. No entry crosses the end of a page.
func sizeWithEntry(size, nameLen int) int {
	const header, align = 24, 8
	n := (header + nameLen + align - 1) &^ (align - 1)
	if room := os.Getpagesize() - size%os.Getpagesize(); n > room {
		size += room
	}
	return size + n
}

// EndListing precedes an empty reply to a request for the entries from an offset on.
//
// A listing that fills its last page exactly is not kept. If an application seeks to the offset of
// a removed entry in such a listing, the kernel reports the end of the directory.
func (k *Cache) EndListing(d Directory, handle, offset uint64) {
	t := &k.listings
	t.mu.Lock()
	l := t.ofLocked(d.Ino, handle)
	drop := l != nil &&
		(l.stale || !d.Known || l.version != d.Version || l.next != offset || l.size%os.Getpagesize() == 0)
	if drop {
		l.stale = true
	}
	t.mu.Unlock()
	if drop {
		k.conn.InvalInode(d.Ino, 0, 0)
	}
}

// CloseListing follows the last use of a handle of a directory.
func (k *Cache) CloseListing(dir format.Ino, handle uint64) {
	t := &k.listings
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.ofLocked(dir, handle)
	if l == nil {
		return
	}
	delete(t.open, dir)
	// The kernel opens handles of its own for some ioctls, and drops no pages for these. So only a
	// request for entries shows that older pages are gone.
	if l.stale || l.next == 0 {
		return
	}
	if len(t.closed) >= maxListings {
		for other := range t.closed {
			delete(t.closed, other)
			break
		}
	}
	t.closed[dir] = l
}

// dropListing keeps the kernel from using the listing that it has of ino. It reports whether a
// handle was using the pages, which it has dropped then.
//
// The kernel locks a page while it copies entries to the application, whose page fault may wait for
// offline data. The notification then finishes later, when that thread unlocks the page.
func (k *Cache) dropListing(ino format.Ino) (isOpen bool) {
	t := &k.listings
	t.mu.Lock()
	delete(t.closed, ino)
	l := t.open[ino]
	if l != nil {
		l.stale = true
	}
	t.mu.Unlock()
	if l == nil {
		return false
	}
	l.dropped.Do(func() {
		began := time.Now()
		k.conn.Notify(nil, func() { k.conn.InvalInode(ino, 0, 0) },
			func() bool { return listingWait.IsOver(began) })
	})
	return true
}

// handles returns the handle that uses the pages of each open directory.
func (t *listings) handles() map[format.Ino]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	handles := make(map[format.Ino]uint64, len(t.open))
	for dir, l := range t.open {
		handles[dir] = l.handle
	}
	return handles
}

// reset forgets all listings, and takes over the handles of the previous program.
func (t *listings) reset(handles map[format.Ino]uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open, t.closed = make(map[format.Ino]*listing), make(map[format.Ino]*listing)
	for dir, handle := range handles {
		t.open[dir] = &listing{handle: handle, stale: true}
	}
}
