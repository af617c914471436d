// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"syscall"
	"time"

	"scoutfs/format"
)

// ReleasedCache is a [Cache] with the methods that programs of release 0.3 can reach through
// kernelcache.Files.Rules. All methods in this file are deprecated, and the daemon calls none.
type ReleasedCache struct{ *Cache }

// The arguments of these methods.
type (
	NewEnd struct{ Ino format.Ino }

	releasedNames     struct{}
	releasedDirectory struct {
		Directory
		NewAccess bool
	}
	releasedConn interface {
		IsAttached() bool
		InvalInode(ino format.Ino, off, n int64) (known bool)
		Grow(ino format.Ino, size uint64)
		IncEpoch() bool
		DropsBypassed() bool
		KeepsDropped() bool
		Reopen(thread int32, ino format.Ino) (releasedFile, bool)
		ReadWritten(thread int32, ino format.Ino, off int64, buf []byte) bool
	}
	releasedFile interface {
		CachedSize() (uint64, error)
		Refresh()
		RefreshLocked(locked func())
		Dup() (releasedFile, error)
		Close()
	}
	releasedThreads interface {
		AwaitReaders(ino format.Ino)
		Notify(limit time.Duration, send func(), mayLeave func() bool)
	}
)

// Init does nothing, since the cache is initialized.
func (ReleasedCache) Init(releasedConn, releasedThreads, Tasks) {}

// MayClear does nothing.
func (ReleasedCache) MayClear(NewEnd) {}

// NoteDelay does nothing.
func (ReleasedCache) NoteDelay() {}

// MayKeepAttributes returns true.
func (ReleasedCache) MayKeepAttributes(format.Ino) bool { return true }

// InvalidateNames does nothing.
func (ReleasedCache) InvalidateNames() {}

// InvalidateGroupNames does nothing.
func (ReleasedCache) InvalidateGroupNames(format.Ino) {}

// Listed does nothing.
func (ReleasedCache) Listed() {}

// Listing does nothing.
func (ReleasedCache) Listing(releasedNames, uint64) {}

// ListRead does nothing.
func (ReleasedCache) ListRead(uint64) {}

// Moving does nothing.
func (ReleasedCache) Moving(_, _ format.Ino) {}

// Walked does nothing.
func (ReleasedCache) Walked(releasedNames) {}

// NamesIn returns the zero value.
func (ReleasedCache) NamesIn(format.Ino) releasedNames { return releasedNames{} }

// MayKeep returns false, which is right for any name.
func (ReleasedCache) MayKeep(releasedNames) bool { return false }

// Protect is a step of [Cache.Write].
func (k ReleasedCache) Protect(t *Transfer, off int64, data []byte) { k.protect(t, off, data) }

// Written is a step of [Cache.Write].
func (k ReleasedCache) Written(t *Transfer, n int, size uint64) { k.written(t, n, size) }

// Settle is a step of [Cache.Write].
func (k ReleasedCache) Settle(t *Transfer, size uint64) bool { return k.settle(t, size) }

// Failed is a step of [Cache.Write].
func (k ReleasedCache) Failed(t *Transfer) { k.refuseLaterParts(t) }

// CorrectEnd is a step of [Cache.Write].
func (k ReleasedCache) CorrectEnd(w Write, n int, size uint64) { k.correctEnd(w, n, size) }

// AwaitTurn is a step of [Cache.Write].
func (k ReleasedCache) AwaitTurn(t *Transfer, size func() (uint64, error)) bool {
	return !t.append || k.awaitPrevious(t, size)
}

// Repair is a step of [Cache.Write].
func (k ReleasedCache) Repair(_ *Transfer, w Write, data []byte) error {
	if !w.Bypass && k.transfers.mayBeCleared(w, data) {
		return syscall.EINTR
	}
	return nil
}

// OpenWriter calls [Cache.OpenWriter].
func (k ReleasedCache) OpenWriter(ino format.Ino) { k.Cache.OpenWriter(ino, true) }

// DroppedRecently calls [Cache.WasInvalidated].
func (k ReleasedCache) DroppedRecently(ino format.Ino) bool { return k.WasInvalidated(ino) }

// BeforeWrite calls [Cache.BeforeWrite].
func (k ReleasedCache) BeforeWrite(ino format.Ino, thread int32) {
	_ = k.Cache.BeforeWrite(ino, thread, func() {}, func() error { return nil })
}

// GuardAttributes calls [Cache.GuardAttributes].
func (k ReleasedCache) GuardAttributes(ino format.Ino, size uint64, open bool, _ func()) {
	k.Cache.GuardAttributes(ino, size, open)
}

// OpenListing calls [Cache.OpenListing].
func (k ReleasedCache) OpenListing(d releasedDirectory, handle uint64) (use, keep bool) {
	return k.Cache.OpenListing(d.Directory, handle)
}

// EndListing calls [Cache.EndListing].
func (k ReleasedCache) EndListing(d releasedDirectory, handle, offset uint64) (mayComplete bool) {
	k.Cache.EndListing(d.Directory, handle, offset)
	return true
}

// Shrink calls [Cache.Correct].
func (k ReleasedCache) Shrink(ino format.Ino, thread int32, size func() uint64, _ func()) bool {
	file, ok := k.conn.Open(ino, 0)
	if !ok {
		return false
	}
	defer file.Close()
	shrunk := func() (Inode, error) {
		in, err := file.Cached()
		in.Size = size()
		return in, err
	}
	return k.Correct(Correction{Ino: ino, Thread: thread, ForRead: true, Inode: shrunk}).Lasts
}
