// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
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
	// DropsBypassed reports whether the kernel drops the pages of a write that bypasses them.
	DropsBypassed() bool
	// SyncPages waits until the kernel has written the dirty pages that it has dropped.
	SyncPages(inos []format.Ino)
	// Open opens an inode that the kernel has in memory. thread may have it open, or is 0.
	Open(ino format.Ino, thread int32) (File, bool)
	// Notify calls send in a new task. It returns when send has returned, when send is blocked in
	// the kernel and mayLeave returns true, or after limit, which may be nil.
	Notify(limit *Limit, send func(), mayLeave func() bool)
	// MayBeWriting reports whether a thread may be in a write that has locked its inode.
	MayBeWriting(thread int32) bool
	// PassHeld serves the requests that the pause of an upgrade has held back, if a revocation may
	// be waiting for them.
	PassHeld()
}

// File is an inode of the mount that the daemon itself has open.
type File interface {
	// Cached returns the kernel's copy without a request. Its Access may be unknown.
	Cached() (Inode, error)
	// Stat makes the kernel send a GETATTR that does not reach the volume. Its reply is what answer
	// makes of the kernel's copy, and is not cached. If that lowers the size, Stat waits for locked
	// pages at the end.
	Stat(answer func(Inode) (Inode, bool))
	// StatLocked makes the kernel send an ordinary GETATTR under its lock of the inode, which each
	// write holds. It does so only if the attributes are invalid. It then calls passed, still under
	// that lock unless the kernel has refused the call.
	StatLocked(passed func())
	// Hold keeps the file open for one more call of Close.
	Hold()
	Close()
}

// Cache carries out the decisions of [Rules] while requests are under way. It knows the READs and
// WRITEs that are being served, and so the pages that the kernel has locked. Its methods that
// invalidate wait for these requests, so their callers must not hold anything that a request needs.
type Cache struct {
	conn  Conn
	tasks Tasks

	maxStats int // small worlds of the search need a smaller number

	listings listings
	askers   askers

	transfers   transfers
	pending     pendingSizes // the sizes that the Cache sends on its own, without [Rules]
	appends     appendCalls
	appendEnds  recentInodes[appendEnd]
	invalidated inodeFilter // inodes whose attributes the kernel may have from an earlier time
}

// Init must precede all other methods.
func (k *Cache) Init(c Conn, tasks Tasks) {
	k.conn = c
	k.tasks = tasks
	k.maxStats = maxStats
	k.listings.reset(nil)
}

// InvalidateInode implements [Kernel]. The listing of a directory goes with its attributes.
func (k *Cache) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	if pages {
		k.AwaitStats(ino)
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
	return k.conn.InvalInode(ino, -1, 0)
}

// InvalidateRange implements [Kernel].
func (k *Cache) InvalidateRange(ino format.Ino, from, to int64) {
	k.invalidatePages(ino, byteRange{from, to})
}

// LoseLock implements [Kernel].
func (k *Cache) LoseLock(ino format.Ino, least uint64) {
	k.transfers.overtakeStats(ino)
	k.DoubtEnd(ino, least)
	k.askBeforeWrite(ino)
}

// WasInvalidated reports whether the attributes of an inode were invalidated at least once. It may
// be true for other inodes too.
func (k *Cache) WasInvalidated(ino format.Ino) bool { return k.invalidated.mayHave(ino) }

// tryInvalidate is invalidatePages, but does not wait for pages that may be locked until the caller
// continues: they are dropped then.
func (k *Cache) tryInvalidate(ino format.Ino, x byteRange) {
	for _, x := range k.awaitUnlocked(ino, x) {
		k.dropOrBlock(ino, x)
	}
}

// awaitUnlocked waits until the kernel has the replies to the READs of pages in x that have ended.
// It returns the parts of x that no waiting request has locked.
func (k *Cache) awaitUnlocked(ino format.Ino, x byteRange) []byteRange {
	for began := time.Now(); !pageWait.IsOver(began); {
		replied := k.transfers.nextReply(ino, x)
		if replied == nil {
			break
		}
		k.tasks.Wait(pageWait.Duration, replied, nil)
	}
	free, _, _ := k.transfers.unlocked(ino, []byteRange{x})
	return free
}

// invalidatePages drops attributes of an inode and its pages in x. It waits for locked pages.
func (k *Cache) invalidatePages(ino format.Ino, x byteRange) (known bool) {
	if !k.conn.IsAttached() {
		return false
	}
	return k.dropPages(ino, x)
}

// Grow is [Cache.GrowPending] for a size that the file has now.
func (k *Cache) Grow(ino format.Ino, size uint64) {
	p := k.pending.begin(ino).lower(size)
	defer p.end()
	k.GrowPending(p)
}

// GrowPending implements [Kernel].
func (k *Cache) GrowPending(p *PendingSize) {
	ino, size := p.Ino, p.current()
	from, ok := k.transfers.bypassingWrite(ino)
	if stale, is := k.transfers.writeAtEnd(ino, int64(size)); is {
		from, ok = min(from, stale), true
	}
	if n := k.transfers.appending(ino); n > 0 { // an append lands before its offset if another mount has truncated
		from, ok = min(from, max(0, int64(size)-n)), true
	}
	if ok && from < int64(size) {
		// The size may include data of that write, which the kernel's pages do not have, and which
		// a stat may still clear. The size must not wait for long, or it could arrive after the
		// next truncation. The write brings it too.
		if !k.awaitStats(ino, clearWait, isClearing) {
			return
		}
		k.dropForWrites(ino, func() { k.invalidatePages(ino, byteRange{from, maxOffset}) })
	}
	size = p.Take()
	k.growOrBlock(nil, ino, size)
	if size > 0 && k.transfers.allBypass(ino) {
		// That has left an empty page. A reader would fill and unlock it in its own thread, and so
		// wake the next append just when it is about to copy from the page.
		k.tryInvalidate(ino, byteRange{int64(size) - 1, int64(size)})
	}
}

// GuardAttributes must be called between reading the attributes for a GETATTR and its reply. open
// says that a read waits for them, and not a call of stat.
func (k *Cache) GuardAttributes(ino format.Ino, size uint64, open bool) {
	if !open {
		k.dropOldEnd(ino, size)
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
