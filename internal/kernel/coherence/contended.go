// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/format"
)

const (
	// contendedTime is how soon after a loss of a lock the next one must come for its group to
	// count as contended, and how long the group then stays so.
	contendedTime = 2 * time.Second

	// maxWalks is how often paths may lead through directories of a contended group between two
	// losses of its lock. From then on, keeping the names saves more than dropping all names costs.
	maxWalks = 1024

	contendedBits = 8
)

// contendedGroups are lock groups that other mounts take again and again. The kernel can only drop
// all names of a mount at once, which slows the work in all other directories. So it keeps no names
// in the directories of such a group, and their lock can go without a drop.
//
// A group that is not in the table counts as having names in the kernel, so groups can replace each
// other at any time.
type contendedGroups [1 << contendedBits]contendedGroup

type contendedGroup struct {
	// nameless is the number of the group plus one while the kernel keeps no name in it,
	// otherwise 0. It changes only under mu.
	nameless atomic.Uint64

	mu    sync.Mutex
	nr    uint64    // +checklocks:mu; of the group that was lost last
	lost  time.Time // +checklocks:mu
	walks int       // +checklocks:mu; since then
}

func (c *contendedGroups) of(ino format.Ino) (g *contendedGroup, nr uint64) {
	nr = uint64(ino) / format.LockGroup
	return &c[nr*0x9e3779b97f4a7c15>>(64-contendedBits)], nr
}

// lose notes that the lock of the group of ino goes, and reports whether the kernel may keep names
// in it. The caller then drops all names.
func (c *contendedGroups) lose(ino format.Ino) (hasNames bool) {
	g, nr := c.of(ino)
	g.mu.Lock()
	defer g.mu.Unlock()
	hasNames = g.nameless.Load() != nr+1
	if g.nr == nr && time.Since(g.lost) < contendedTime {
		g.nameless.Store(nr + 1)
	} else {
		g.nameless.Store(0)
	}
	g.nr, g.lost, g.walks = nr, time.Now(), 0
	return hasNames
}

// mayKeep reports whether the kernel may keep a name in dir.
func (c *contendedGroups) mayKeep(dir format.Ino) bool {
	g, nr := c.of(dir)
	if g.nameless.Load() != nr+1 {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.walks >= maxWalks || time.Since(g.lost) >= contendedTime {
		g.nameless.CompareAndSwap(nr+1, 0)
	}
	return g.nameless.Load() != nr+1
}

// walked notes that a lookup has found a directory in dir.
func (c *contendedGroups) walked(dir format.Ino) {
	if g, nr := c.of(dir); g.nameless.Load() == nr+1 {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.walks++
	}
}

// named notes that the kernel may keep a name in dir from now on.
func (c *contendedGroups) named(dir format.Ino) {
	if g, nr := c.of(dir); g.nameless.Load() == nr+1 {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.nameless.CompareAndSwap(nr+1, 0)
	}
}
