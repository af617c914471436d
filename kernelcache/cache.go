// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/fuseconn"
	"scoutfs/volume"
)

// Cache is what the kernel caches of one mount. It is the
// volume's [volume.KernelCache]; before [Cache.Attach] it is
// empty. Its methods that invalidate wait for page requests of the inode that are being
// served, so their callers must not hold anything that such a request needs.
type Cache struct {
	conn   atomic.Pointer[fuseconn.Conn]
	log    *slog.Logger
	nodeID func(format.Ino) uint64

	noEpoch   atomic.Bool   // the kernel refused INC_EPOCH
	noPrune   atomic.Bool   // the kernel does not know PRUNE
	listed    atomic.Int64  // when a list with attributes was last sent, in nanoseconds
	dropAgain atomic.Bool   // names will be dropped once more
	drops     atomic.Uint64 // how often all names were dropped
	pinned    pinnedNames
	contended contendedGroups

	mountFlags atomic.Uint64 // of mount(2)

	sizes     [sizeShards]sizeShard // by inode number
	continued continuedThreads
	transfers transfers

	invalidated inodeFilter // inodes whose attributes the kernel may have from an earlier time
}

var (
	_ volume.SizingKernel  = (*Cache)(nil)
	_ volume.SyncingKernel = (*Cache)(nil)
	_ volume.RangeKernel   = (*Cache)(nil)
	_ volume.PausingKernel = (*Cache)(nil)
)

// New returns an empty cache. nodeID returns the FUSE node id of an inode.
func New(log *slog.Logger, nodeID func(format.Ino) uint64) *Cache {
	k := &Cache{log: log, nodeID: nodeID, pinned: pinnedNames{done: make(chan struct{})}}
	k.setMountFlags(unix.MS_RELATIME)
	return k
}

// Attach sets the connection of the kernel that caches.
func (k *Cache) Attach(c *fuseconn.Conn) {
	c.OnFlags(k.setMountFlags)
	c.OnDelay(k.transfers.noteDelay)
	k.conn.Store(c)
}

func (k *Cache) setMountFlags(flags uintptr) { k.mountFlags.Store(uint64(flags)) }

// MountFlags returns the generic options that the mount has now, as flags of mount(2).
func (k *Cache) MountFlags() uint64 { return k.mountFlags.Load() }

// Device returns the device number of the mount's files as MAJOR:MINOR, or "" before [Cache.Attach]. k may be nil.
func (k *Cache) Device() string {
	if k == nil {
		return ""
	}
	if c := k.conn.Load(); c != nil {
		return c.Dev()
	}
	return ""
}

// HasEnded reports whether the connection has ended. k may be nil.
func (k *Cache) HasEnded() bool {
	if k == nil {
		return false
	}
	c := k.conn.Load()
	return c != nil && c.Ended()
}

// InvalidateInode drops attributes of an inode, with pages also its pages.
func (k *Cache) InvalidateInode(ino format.Ino, pages bool) (known bool) {
	k.invalidated.add(ino)
	if pages {
		k.transfers.beginDrop(ino)
		defer k.transfers.endDrop(ino)
		return k.invalidatePages(ino, byteRange{0, maxOffset})
	}
	k.awaitReaders(ino)
	return k.notifyInval(ino, -1, 0)
}

// InvalidateRange implements [volume.RangeKernel].
func (k *Cache) InvalidateRange(ino format.Ino, from, to int64) {
	k.invalidatePages(ino, byteRange{from, to})
}

// WasInvalidated reports whether the kernel may have attributes of an inode from an earlier time, since they were
// invalidated at least once. It may be true for other inodes too.
func (k *Cache) WasInvalidated(ino format.Ino) bool { return k.invalidated.mayHave(ino) }

// DroppedRecently reports whether pages of an inode were dropped a moment ago.
func (k *Cache) DroppedRecently(ino format.Ino) bool { return k.transfers.droppedRecently(ino) }

// tryInvalidate is invalidatePages, but does not wait for pages that may be locked until the caller
// continues: they are dropped then.
func (k *Cache) tryInvalidate(ino format.Ino, x byteRange) {
	k.awaitReaders(ino)
	k.transfers.noteDrop(ino)
	free, _, _ := k.transfers.unlocked(ino, []byteRange{x})
	for _, x := range free {
		k.dropOrBlock(ino, x)
	}
}

// invalidatePages drops attributes of an inode and its pages in x. It waits for locked pages.
func (k *Cache) invalidatePages(ino format.Ino, x byteRange) (known bool) {
	if k.conn.Load() == nil {
		return false
	}
	k.awaitReaders(ino)
	k.transfers.noteDrop(ino)
	return k.dropPages(ino, x)
}

// notifyInval is [fuseconn.Conn.InvalInode].
func (k *Cache) notifyInval(ino format.Ino, off, n int64) (known bool) {
	c := k.conn.Load()
	if c == nil {
		return false
	}
	known, err := c.InvalInode(k.nodeID(ino), off, n)
	if err != nil {
		k.log.Debug("kernel cache: cannot invalidate an inode", "ino", uint64(ino), "err", err)
	}
	return known
}

// Grow tells the kernel that an inode has at least size bytes, unless its last page is locked for a request that waits for
// archived data.
func (k *Cache) Grow(ino format.Ino, size uint64) {
	from, ok := k.transfers.bypassingWrite(ino)
	if stale, is := k.transfers.writeAtEnd(ino, int64(size)); is {
		from, ok = min(from, stale), true
	}
	if ok && from < int64(size) {
		// The size may include data of that write, which the kernel's pages do not have.
		k.invalidatePages(ino, byteRange{from, maxOffset})
		k.awaitReaders(ino)
	}
	if k.transfers.awaitUnlocked(ino, int64(size)-1) {
		k.growOrBlock(ino, size)
	}
}

// notifyGrow is [fuseconn.Conn.Grow].
func (k *Cache) notifyGrow(ino format.Ino, size uint64) {
	c := k.conn.Load()
	if c == nil {
		return
	}
	if err := c.Grow(k.nodeID(ino), int64(size)); err != nil {
		k.log.Debug("kernel cache: cannot update the size of an inode", "ino", uint64(ino), "err", err)
	}
}

// Grown is [Cache.Grow]; the last byte is not needed.
//
// Deprecated: use Grow.
func (k *Cache) Grown(ino format.Ino, size uint64, _ []byte) { k.Grow(ino, size) }

// Sized does what [Files] does after a reply with the size of a file.
//
// Deprecated: use Files.
func (k *Cache) Sized(ino format.Ino, thread uint32) { k.noteSize(ino, thread) }

// SyncPages waits until the kernel has written pages of open files that it dropped while they were dirty.
func (k *Cache) SyncPages(inos []format.Ino) {
	if c := k.conn.Load(); c != nil {
		nodes := make([]uint64, len(inos))
		for i, ino := range inos {
			nodes[i] = k.nodeID(ino)
		}
		c.SyncPages(nodes)
	}
}

// Minor versions of the FUSE protocol from which the kernel does something.
const (
	KillPrivMinor = 33 // Linux 5.11: it leaves set-user-id to the file system when a file is written
	bypassMinor   = 39 // Linux 6.6: it drops pages that a write past them changes, and maps files of such handles
	epochMinor    = 44 // Linux 6.16: it can drop all names
)

// IsOlder reports whether the kernel's protocol is older than a minor version. k may be nil.
func (k *Cache) IsOlder(minor uint32) bool {
	if k == nil {
		return false
	}
	c := k.conn.Load()
	return c != nil && c.Minor() < minor
}

// MapsBypassing reports whether the kernel can map files whose handles bypass its pages. k may be nil.
func (k *Cache) MapsBypassing() bool { return !k.IsOlder(bypassMinor) }

// Prunes reports whether Prune works.
func (k *Cache) Prunes() bool { return k.conn.Load() != nil && !k.noPrune.Load() }

// maxPrune is how many inodes one notification names.
const maxPrune = 1024

// Prune makes the kernel forget inodes that no program uses there.
func (k *Cache) Prune(inos []format.Ino) {
	c := k.conn.Load()
	if c == nil || k.noPrune.Load() {
		return
	}
	nodes := make([]uint64, 0, min(len(inos), maxPrune))
	for part := range slices.Chunk(inos, maxPrune) {
		nodes = nodes[:0]
		for _, ino := range part {
			nodes = append(nodes, k.nodeID(ino))
		}
		if err := c.Prune(nodes); errors.Is(err, unix.ENODEV) { // unmounted
			return
		} else if err != nil {
			k.noPrune.Store(true)
			k.log.Info("this kernel keeps inodes until it needs memory, so that other mounts delete files late (FUSE PRUNE, Linux 6.18)", "err", err)
			return
		}
	}
}
