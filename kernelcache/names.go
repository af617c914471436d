// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"errors"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
)

func (k kernel) InvalidateGroupNames(ino format.Ino) { k.k.InvalidateGroupNames(ino) }

// InvalidateGroupNames is called before the mount gives back the lock of the group of ino.
func (k *Cache) InvalidateGroupNames(ino format.Ino) { coherence.NamesOf(k).LoseLock() }

// InvalidateNames implements [scoutfs/volume.KernelCache]. It has nothing to do, because the volume
// calls InvalidateGroupNames instead.
func (k *Cache) InvalidateNames() {}

// The following methods implement [coherence.NameConn].

func (k *connection) KeepsNames() bool { return k.IsAttached() && !(*Cache)(k).IsOlder(namesMinor) }

func (k *connection) DropUnusedNames() error {
	if c := k.conn.Load(); !c.Ended() {
		return c.DropUnusedNames()
	}
	return nil
}

func (k *connection) ExpireName(n coherence.Name) error {
	err := k.conn.Load().ExpireEntry(k.nodeID(n.Dir), n.Name)
	if errors.Is(err, unix.ENODEV) { // unmounted
		return nil
	}
	return err
}
