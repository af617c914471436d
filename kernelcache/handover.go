// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import "time"

// State is what a new program has to know of the kernel's caches.
type State struct {
	NoEpoch, NoPrune bool
	Pinned           bool // the kernel looks up each name
	DropNames        bool // names had to be dropped once more
	Listed           int64
	Invalidated      []uint64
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
	s := State{NoEpoch: k.noEpoch.Load(), NoPrune: k.noPrune.Load(), Pinned: k.pinned.started.Load(), Listed: k.listed.Load()}
	s.DropNames = k.dropAgain.Load()
	for i := range k.invalidated {
		s.Invalidated = append(s.Invalidated, k.invalidated[i].Load())
	}
	return s
}

// Restore continues from a state. It follows [Cache.Attach].
func (k *Cache) Restore(s *State) {
	k.noEpoch.Store(s.NoEpoch)
	k.noPrune.Store(s.NoPrune)
	k.listed.Store(s.Listed)
	if s.Pinned {
		k.pinned.started.Store(true)
		close(k.pinned.done)
	}
	for i := range k.invalidated {
		k.invalidated[i].Store(s.Invalidated[i])
	}
	if s.DropNames {
		k.dropNamesLater()
	}
}

// noteDelay is called before requests are served that a pause has kept for longer than deliveryTime. Pages of any
// inode may have been dropped or read since the kernel sent them.
func (a *transfers) noteDelay() {
	now := time.Now().UnixNano()
	for i := range a {
		a[i].dropped.Store(now)
		a[i].read.Store(now)
	}
}
