// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync/atomic"
	"time"

	"scoutfs/format"
)

// Conn is the FUSE connection to the kernel. Its methods have no rules of their own.
type Conn interface {
	// IsAttached reports whether there is a kernel yet.
	IsAttached() bool
	// InvalInode drops the attributes of an inode, and its pages of n bytes at off. A negative off
	// stands for no pages, and an n of 0 for all that follow. It blocks while one of them is
	// locked.
	InvalInode(ino format.Ino, off, n int64) (known bool)
	// Grow raises the kernel's size of a file, and then blocks while the last page is locked.
	Grow(ino format.Ino, size uint64)
	// IncEpoch drops all names. It returns false if the kernel keeps none, or cannot drop them.
	IncEpoch() bool
	// DropsBypassed reports whether the kernel drops the pages of a write that bypasses them.
	DropsBypassed() bool
	// KeepsDropped reports whether a reader that waits for a page uses it even if it is dropped.
	KeepsDropped() bool
	// Reopen opens a file that a thread has open.
	Reopen(thread int32, ino format.Ino) (File, bool)
	// ReadWritten fills buf from the memory of a thread, with the bytes that it is writing at off.
	ReadWritten(thread int32, ino format.Ino, off int64, buf []byte) bool
}

// File is a file of the mount that the daemon itself has open.
type File interface {
	// CachedSize returns the kernel's size without a request.
	CachedSize() (uint64, error)
	// Refresh makes the kernel send GETATTR. If the size changes, it waits for locked pages at the
	// end.
	Refresh()
	// RefreshLocked is Refresh under the kernel's lock of the inode, which each write holds. It
	// sends the request only if the attributes are invalid, and then calls locked before the reply.
	RefreshLocked(locked func())
	Dup() (File, error)
	Close()
}

// Threads watches threads in the kernel.
type Threads interface {
	// AwaitReaders waits until the threads have continued that were just sent the size of a file.
	AwaitReaders(ino format.Ino)
	// Notify calls send in a new task. It returns when send has returned, when send is blocked in
	// the kernel and mayLeave returns true, or after limit. A negative limit stands for none.
	Notify(limit time.Duration, send func(), mayLeave func() bool)
}

// Cache carries out the decisions of [Rules] while requests are under way. It knows the READs and
// WRITEs that are being served, and so the pages that the kernel has locked. Its methods that
// invalidate wait for these requests, so their callers must not hold anything that a request needs.
type Cache struct {
	conn    Conn
	threads Threads
	tasks   Tasks

	listed    atomic.Int64 // when a list with attributes was last sent, in nanoseconds
	dropAgain atomic.Bool  // names will be dropped once more
	lists     unreadLists
	drops     atomic.Uint64 // how often all names were dropped
	contended contendedGroups
	listings  listings
	askers    askers

	transfers   transfers
	pending     pendingSizes // that do not come from [Rules]
	ownStats    ownStats
	newEnds     recentInodes[newEnds]
	appendEnds  recentInodes[appendEnd]
	overlong    recentInodes[bool] // see overlong.go
	invalidated inodeFilter        // inodes whose attributes the kernel may have from an earlier time

	// See keptpages.go.
	appended recentInodes[bool]
	dropping [1 << stripeBits]atomic.Int32 // drops of pages that are under way
}

// Init must precede all other methods.
func (k *Cache) Init(c Conn, threads Threads, tasks Tasks) {
	k.conn, k.threads, k.tasks = c, threads, tasks
	k.listings.reset(nil)
	k.askers.epoch = time.Now().Add(-askTime)
}

// InvalidateInode implements [Kernel]. The listing of a directory goes with its attributes.
func (k *Cache) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	if pages {
		k.awaitOwnStats(ino)
	}
	return k.invalidateInode(ino, pages)
}

// invalidateInode is for a WRITE, for which a stat of the daemon may be waiting.
func (k *Cache) invalidateInode(ino format.Ino, pages bool) (known bool) {
	k.invalidated.add(ino)
	k.NoteLoss(ino)
	if dropped := k.dropListing(ino); pages && !dropped {
		k.transfers.beginDrop(ino)
		defer k.transfers.endDrop(ino)
		return k.invalidatePages(ino, byteRange{0, maxOffset})
	}
	k.threads.AwaitReaders(ino)
	return k.conn.InvalInode(ino, -1, 0)
}

// InvalidateRange implements [Kernel].
func (k *Cache) InvalidateRange(ino format.Ino, from, to int64) {
	k.invalidatePages(ino, byteRange{from, to})
}

// WasInvalidated reports whether the attributes of an inode were invalidated at least once. It may
// be true for other inodes too.
func (k *Cache) WasInvalidated(ino format.Ino) bool { return k.invalidated.mayHave(ino) }

// DroppedRecently reports whether pages of an inode were dropped a moment ago.
func (k *Cache) DroppedRecently(ino format.Ino) bool { return k.transfers.droppedRecently(ino) }

// tryInvalidate is invalidatePages, but does not wait for pages that may be locked until the caller
// continues: they are dropped then.
func (k *Cache) tryInvalidate(ino format.Ino, x byteRange) {
	k.awaitReplies(ino, x)
	k.threads.AwaitReaders(ino)
	k.transfers.noteDrop(ino)
	free, _, _ := k.transfers.unlocked(ino, []byteRange{x})
	for _, x := range free {
		k.dropOrBlock(ino, x)
	}
}

// awaitReplies waits until the kernel has the replies to the READs of pages in x that have ended.
func (k *Cache) awaitReplies(ino format.Ino, x byteRange) {
	for began := time.Now(); time.Since(began) < maxCPULack; {
		replied := k.transfers.nextReply(ino, x)
		if replied == nil {
			return
		}
		k.tasks.Wait(maxCPULack, replied, nil)
	}
}

// invalidatePages drops attributes of an inode and its pages in x. It waits for locked pages.
func (k *Cache) invalidatePages(ino format.Ino, x byteRange) (known bool) {
	if !k.conn.IsAttached() {
		return false
	}
	k.threads.AwaitReaders(ino)
	k.transfers.noteDrop(ino)
	k.dropping[stripeOf(ino)].Add(1)
	defer k.dropping[stripeOf(ino)].Add(-1)
	return k.dropPages(ino, x)
}

// Grow is [Cache.GrowPending] for a size that the file has now.
func (k *Cache) Grow(ino format.Ino, size uint64) {
	p := k.pending.begin(ino).lower(size)
	defer p.end()
	k.GrowPending(p)
}

// GrowPending implements [Kernel]. It does nothing if the last page is locked for a request that
// waits for offline data.
func (k *Cache) GrowPending(p *PendingSize) {
	ino, size := p.Ino, p.current()
	from, ok := k.transfers.bypassingWrite(ino)
	if stale, is := k.transfers.writeAtEnd(ino, int64(size)); is {
		from, ok = min(from, stale), true
	}
	if n := k.transfers.appending(ino); n > 0 { // after another mount's truncation it lands before its offset
		from, ok = min(from, max(0, int64(size)-n)), true
	}
	if ok && from < int64(size) {
		// The size may include data of that write, which the kernel's pages do not have.
		k.dropForWrites(ino, func() { k.dropStale(ino, byteRange{from, maxOffset}) })
	}
	if k.awaitUnlocked(ino, int64(p.current())-1) {
		k.growOrBlock(noLimit, ino, p.Take())
	}
}

// GuardAttributes must be called between reading the attributes for a GETATTR and its reply. open
// says that a read waits for them, and not a call of stat. Before it waits for writes, it calls
// release, which ends any use of the cluster lock by the request.
func (k *Cache) GuardAttributes(ino format.Ino, size uint64, open bool, release func()) {
	if !open {
		k.dropOldEnd(ino, size, release)
	}
	k.GuardSize(ino)
}

// GuardSize must be called between reading the attributes of an inode and sending them to the
// kernel, unless the kernel holds the inode's lock for the request. The size may include data of a
// write that has no reply yet. If that write bypasses the kernel's pages, they do not have the
// data, and a reader would find zeros there. GuardSize then makes the kernel ignore the attributes.
func (k *Cache) GuardSize(ino format.Ino) {
	if _, ok := k.transfers.bypassingWrite(ino); ok {
		k.InvalidateInode(ino, false)
	}
}
