// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"scoutfs/format"
	"scoutfs/internal/kernel/coherence"
)

// State is what a new program has to know of the kernel's caches.
type State struct {
	NoEpoch, NoPrune bool
	Pinned           bool // the kernel looks up each name
	DropNames        bool // names had to be dropped once more
	Listed           int64
	Invalidated      []uint64
	Listings         map[format.Ino]uint64 // the handles that use the pages of directories
}

// IsPinning reports whether [Cache.PinNames] runs.
func (k *Cache) IsPinning() bool {
	select {
	case <-k.pinned.done:
		return false
	default:
		return k.pinned.started.Load()
	}
}

// BeginRevocation implements [volume.PausingKernel].
func (k *Cache) BeginRevocation() (end func()) {
	if c := k.conn.Load(); c != nil {
		return c.Expedite()
	}
	return func() {}
}

// State returns the state of a cache whose connection is frozen.
func (k *Cache) State() State {
	s := k.rules.State()
	return State{
		NoEpoch: k.noEpoch.Load(), NoPrune: k.noPrune.Load(), Pinned: k.pinned.started.Load(),
		DropNames: s.DropNames, Listed: s.Listed, Invalidated: s.Invalidated, Listings: s.Listings,
	}
}

// Restore continues from a state. It follows [Cache.Attach].
func (k *Cache) Restore(s *State) {
	k.noEpoch.Store(s.NoEpoch)
	k.noPrune.Store(s.NoPrune)
	if s.Pinned {
		k.pinned.started.Store(true)
		close(k.pinned.done)
	}
	k.rules.Restore(coherence.CacheState{
		DropNames: s.DropNames, Listed: s.Listed, Invalidated: s.Invalidated, Listings: s.Listings,
	})
}

// RestoreWriters follows [Cache.Restore] with the number of writable handles of each file.
func (k *Cache) RestoreWriters(handles map[format.Ino]int) { k.rules.RestoreWriters(handles) }
