// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/fuseconn"
	"scoutfs/internal/kernel/coherence"
	"scoutfs/volume"
)

// pinnedNames says whether mount points or overlays depend on names of this mount.
//
// When the kernel drops all names at once ([Cache.InvalidateNames]), the next path through a
// dropped name has consequences: the kernel unmounts what is mounted there, and an overlay whose
// layer has the name returns ESTALE. The kernel cannot drop a name without a time limit in another
// way. So when a name is pinned, the kernel gets no names to keep and looks up each name of a path.
// That costs a request but keeps pinned names.
type pinnedNames struct {
	started atomic.Bool   // the kernel gets no more names to keep
	done    chan struct{} // closed when the kernel has no names that it was to keep
}

const (
	pinTimeout = 30 * time.Second // of [Cache.PinNames]
	pinWait    = time.Second      // how long a revocation waits for it
)

// looksUpNames reports whether the kernel looks up each name. It waits for [Cache.PinNames], since
// pinned names would be lost if all names were dropped meanwhile.
func (k *Cache) looksUpNames() bool {
	if !k.pinned.started.Load() {
		return false
	}
	timeout := time.NewTimer(pinWait)
	defer timeout.Stop()
	select {
	case <-k.pinned.done:
		return true
	case <-timeout.C:
		k.log.Warn("another mount changed names before the kernel had dropped its own: " +
			"check that the file systems that were just mounted below this one are still there")
		return false
	}
}

// PinNames makes the kernel look up each name from now on, since reason says that something depends
// on names of v. It blocks until the kernel has no other names any more, or ctx is done.
func (k *Cache) PinNames(ctx context.Context, v *volume.Volume, reason string) {
	if k.NameTimeout() != 0 { // else it looks them up anyway
		k.pinned.started.Store(true)
		time.Sleep(coherence.ListTime) // for replies that are on their way
		if err := expireNames(ctx, v, k.conn.Load(), k.nodeID); err != nil {
			k.pinned.started.Store(false)
			k.log.Warn("when another mount changes names, the kernel may unmount what is mounted below this one, "+
				"and overlays may fail with ESTALE: mount those elsewhere",
				"reason", reason, "err", err)
			return
		}
		close(k.pinned.done)
	}
	k.log.Info("the kernel asks for each name of a path, to keep names that mount points or overlays depend on",
		"reason", reason)
}

// expireNames ends the time limits of all names that the kernel keeps: it drops unused ones, and
// looks up the others when they are used next.
func expireNames(ctx context.Context, v *volume.Volume, c *fuseconn.Conn, nodeID func(format.Ino) uint64) error {
	if err := c.DropUnusedNames(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, pinTimeout)
	defer cancel()
	var failed error
	err := v.EachName(&volume.Caller{Cancel: ctx.Done()}, func(dir format.Ino, name string) {
		if err := c.ExpireEntry(nodeID(dir), name); err != nil {
			failed = err
		}
	})
	return errors.Join(err, failed)
}

// Listed records that a list of names with attributes is being sent.
func (k *Cache) Listed() { k.rules.Listed() }

// ListRead must be called for each request that lists or closes the handle of a directory, before
// it takes a lock. k may be nil.
func (k *Cache) ListRead(handle uint64) {
	if k != nil {
		k.rules.ListRead(handle)
	}
}

// InvalidateNames drops all names.
func (k *Cache) InvalidateNames() { k.rules.InvalidateNames() }

// InvalidateGroupNames drops the names in the directories of the lock group of ino, and all others
// with them. It does nothing if the kernel was given no name there to keep.
func (k *Cache) InvalidateGroupNames(ino format.Ino) { k.rules.InvalidateGroupNames(ino) }

// Names says whether the kernel may keep the names in the reply to one request.
type Names struct {
	k     *Cache // nil: the kernel caches nothing
	names coherence.Names
}

// NamesIn must be called before a request that finds or makes names in dir takes its lock. Then
// each later loss of the lock drops what the reply lets the kernel keep. k may be nil.
func (k *Cache) NamesIn(dir format.Ino) Names {
	if k == nil {
		return Names{}
	}
	return Names{k: k, names: k.rules.NamesIn(dir)}
}

// Listed is [Cache.Listed] for a handle of the directory. A loss of its lock then waits until the
// kernel has read the list, which [Cache.ListRead] tells.
func (n Names) Listed(handle uint64) {
	if n.k != nil {
		n.k.rules.Listing(n.names, handle)
	}
}

// Timeout returns how long the kernel may keep the names, in seconds. For a list it must be asked
// again after [Names.Listed], because a drop does not reach a list that the kernel has yet to get.
func (n Names) Timeout() uint64 {
	if n.k != nil && !n.k.rules.MayKeep(n.names) {
		return 0
	}
	return n.k.NameTimeout()
}

// Walked notes that a lookup has found a directory, through which a path probably leads.
func (n Names) Walked() {
	if n.k != nil {
		n.k.rules.Walked(n.names)
	}
}

// Moving must be called before a name moves between directories: the kernel keeps it in the new
// one for as long as it would have in the old one. k may be nil.
func (k *Cache) Moving(from, to format.Ino) {
	if k != nil {
		k.rules.Moving(from, to)
	}
}

func (k *Cache) incEpoch() bool {
	c := k.conn.Load()
	if c == nil || c.Minor() < epochMinor || k.noEpoch.Load() || k.looksUpNames() {
		return false
	}
	err := c.IncEpoch()
	if err != nil && !errors.Is(err, unix.ENODEV) { // other mounts still take locks after the unmount
		k.noEpoch.Store(true)
		k.log.Error("the kernel keeps names that other mounts change: unmount, and mount again", "err", err)
	}
	return err == nil
}

// forever is a time limit in seconds that a revocation ends.
const forever = 10 * 365 * 24 * 3600

// NameTimeout returns how long the kernel may keep a name, in seconds. A kernel that cannot drop
// names keeps none, and looks up each name of a path.
func (k *Cache) NameTimeout() uint64 {
	if k.IsOlder(epochMinor) || k != nil && (k.noEpoch.Load() || k.pinned.started.Load()) {
		return 0
	}
	return forever
}
