// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/fuseconn"
	"scoutfs/internal/kernel/callers"
	"scoutfs/internal/kernel/coherence"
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

	noEpoch atomic.Bool // the kernel refused INC_EPOCH
	noPrune atomic.Bool // the kernel does not know PRUNE
	pinned  pinnedNames

	mountFlags atomic.Uint64 // of mount(2)

	threads threads
	rules   coherence.Cache
	copier  callers.Copier

	refreshing sync.Map // the functions of the threads in openFile.RefreshLocked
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
	k.threads.isOlder = k.IsOlder
	k.rules.Init((*connection)(k), &k.threads, coherence.Goroutines{})
	k.setMountFlags(unix.MS_RELATIME)
	return k
}

// Attach sets the connection of the kernel that caches.
func (k *Cache) Attach(c *fuseconn.Conn) {
	c.OnFlags(k.setMountFlags)
	c.OnDelay(k.rules.NoteDelay)
	k.conn.Store(c)
}

func (k *Cache) setMountFlags(flags uintptr) { k.mountFlags.Store(uint64(flags)) }

// MountFlags returns the generic options that the mount has now, as flags of mount(2).
func (k *Cache) MountFlags() uint64 { return k.mountFlags.Load() }

// Device returns the device number of the mount's files as MAJOR:MINOR, or "" before
// [Cache.Attach]. k may be nil.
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
	return k.rules.InvalidateInode(ino, pages)
}

// InvalidateRange implements [volume.RangeKernel].
func (k *Cache) InvalidateRange(ino format.Ino, from, to int64) {
	k.rules.InvalidateRange(ino, from, to)
}

// WasInvalidated reports whether the kernel may have attributes of an inode from an earlier time,
// since they were invalidated at least once. It may be true for other inodes too.
func (k *Cache) WasInvalidated(ino format.Ino) bool { return k.rules.WasInvalidated(ino) }

// DroppedRecently reports whether pages of an inode were dropped a moment ago.
func (k *Cache) DroppedRecently(ino format.Ino) bool { return k.rules.DroppedRecently(ino) }

// Grow tells the kernel that an inode has at least size bytes, unless its last page is locked for a
// request that waits for offline data.
func (k *Cache) Grow(ino format.Ino, size uint64) { k.rules.Grow(ino, size) }

// GrowPending is [Cache.Grow] for package volume, whose truncations can lower the size meanwhile.
func (k *Cache) GrowPending(p *coherence.PendingSize) { k.rules.GrowPending(p) }

// MayClear is called by package volume before a reply that may change the kernel's size of a file.
func (k *Cache) MayClear(e coherence.NewEnd) { k.rules.MayClear(e) }

// Changed is called by package volume after a change that an earlier reply could hide.
func (k *Cache) Changed(c coherence.Change) { k.rules.Changed(c) }

// GrowUnlocked implements [volume.SizingKernel].
func (k *Cache) GrowUnlocked(ino format.Ino, size uint64) { k.rules.GrowUnlocked(ino, size) }

// Shrink implements [volume.SizingKernel].
func (k *Cache) Shrink(ino format.Ino, thread int32, size func() uint64, tooLong func()) bool {
	return k.rules.Shrink(ino, thread, size, tooLong)
}

// Grown is [Cache.Grow]; the last byte is not needed.
//
// Deprecated: use Grow.
func (k *Cache) Grown(ino format.Ino, size uint64, _ []byte) { k.Grow(ino, size) }

// Sized does what [Files] does after a reply with the size of a file.
//
// Deprecated: use Files.
func (k *Cache) Sized(ino format.Ino, thread uint32) { k.threads.noteSize(ino, thread) }

// SyncPages waits until the kernel has written pages of open files that it dropped while they were
// dirty.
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

// MapsBypassing reports whether the kernel can map files whose handles bypass its pages. k may be
// nil.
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
			k.log.Info("this kernel keeps inodes until it needs memory, so that other mounts delete files late (FUSE "+
				"PRUNE, Linux 6.18)", "err", err)
			return
		}
	}
}
