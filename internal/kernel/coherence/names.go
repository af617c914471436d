// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"time"

	"scoutfs/format"
)

// ListTime is how long an application may take to turn a list of entries that it was sent into
// names.
const ListTime = 100 * time.Millisecond

// Listed records that a list of names with attributes is being sent.
func (k *Cache) Listed() { k.listed.Store(time.Now().UnixNano()) }

// InvalidateNames drops all names. The kernel stamps a name with the epoch in which it sent the
// LOOKUP, but names of a list with the epoch in which the application reads the list. So if a list
// was sent just before, names are dropped once more a little later.
func (k *Cache) InvalidateNames() {
	k.drops.Add(1)
	if k.conn.IncEpoch() && time.Since(time.Unix(0, k.listed.Load())) < ListTime {
		k.dropNamesLater()
	}
}

func (k *Cache) dropNamesLater() {
	if k.dropAgain.CompareAndSwap(false, true) {
		k.tasks.Go(func() {
			k.tasks.Wait(ListTime, nil, nil)
			k.dropAgain.Store(false)
			k.drops.Add(1)
			k.conn.IncEpoch()
		})
	}
}

// InvalidateGroupNames implements [Kernel]. It drops all names, but does nothing if the kernel was
// given no name to keep in the group of ino.
func (k *Cache) InvalidateGroupNames(ino format.Ino) {
	if !k.contended.lose(ino) {
		return
	}
	k.drops.Add(1) // the kernel may not keep the names of lists that are not in the table yet
	k.lists.await(k.tasks, group(ino))
	k.InvalidateNames()
}

// Names says whether the kernel may keep the names in the reply to one request.
type Names struct {
	dir   format.Ino
	keep  bool
	drops uint64
}

// NamesIn must be called before a request that finds or makes names in dir takes its lock. Then
// each later loss of the lock drops what the reply lets the kernel keep.
func (k *Cache) NamesIn(dir format.Ino) Names {
	drops := k.drops.Load()
	return Names{dir: dir, keep: k.contended.mayKeep(dir), drops: drops}
}

// MayKeep reports whether the kernel may keep the names. For a list it must be asked after
// [Cache.Listed], because a drop does not reach a list that the kernel has yet to get.
func (k *Cache) MayKeep(n Names) bool { return n.keep && k.drops.Load() == n.drops }

// Walked notes that a lookup has found a directory, through which a path probably leads.
func (k *Cache) Walked(n Names) {
	if !n.keep {
		k.contended.walked(n.dir)
	}
}

// Moving must be called before a name moves between directories: the kernel keeps it in the new
// one for as long as it would have in the old one.
func (k *Cache) Moving(from, to format.Ino) {
	if group(from) != group(to) {
		k.contended.named(to)
	}
}
