// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/format"
)

// The kernel sends no request for mmap, and none for a page fault behind the size that it knows:
// the program gets SIGBUS. So a call that adds a page to a file returns only when the kernels of
// all mounts that use the file know its new size. See doc/design/locking.md#sizes-modes-and-owners.

// announcer knows which files other mounts may use. They cannot begin to use one while this mount
// has the write lock of its group.
type announcer struct {
	send func(ino format.Ino, size uint64, again bool, limit time.Duration) (GroupBits, error)

	// fresh has the last inodes that were created under the present write lock of their group: the
	// number of the first one, freshShift bits up, and how many follow it.
	fresh   [256]atomic.Uint64
	overdue atomic.Int32 // requests that have taken too long, and still have no answer

	mu   sync.Mutex
	used map[uint64]GroupBits // keyed by group, and valid under its present write lock; guarded by mu
}

const (
	freshShift = 10
	freshMask  = 1<<freshShift - 1
)

func (a *announcer) freshOf(grp uint64) *atomic.Uint64 { return &a.fresh[grp%uint64(len(a.fresh))] }

// Created notes an inode that no other mount can know. The caller holds the write lock.
func (r *Rules) Created(ino format.Ino) {
	slot, n := r.announcer.freshOf(group(ino)), uint64(ino)
	if run := slot.Load(); n%format.LockGroup != 0 && run>>freshShift+run&freshMask+1 == n {
		slot.CompareAndSwap(run, run+1)
	} else if n<<freshShift>>freshShift == n {
		slot.Store(n << freshShift)
	}
}

func (a *announcer) isFresh(ino format.Ino) bool {
	run := a.freshOf(group(ino)).Load()
	return run != 0 && uint64(ino)-run>>freshShift <= run&freshMask
}

// forget is called before the write lock of a group goes.
func (a *announcer) forget(grp uint64) {
	a.freshOf(grp).Store(0)
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.used, grp)
}

func (a *announcer) usedElsewhere(ino format.Ino) (used, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	bits, known := a.used[group(ino)]
	return bits.Has(ino), known
}

func (a *announcer) setUsed(grp uint64, bits GroupBits) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.used == nil {
		a.used = make(map[uint64]GroupBits)
	}
	a.used[grp] = bits
}

// Resized follows a change of a file's size from old to new that is kept.
func (c *Call) Resized(ino format.Ino, old, new uint64) {
	if pagesOf(new) > pagesOf(old) {
		c.grown, c.grownSize = ino, new
	}
}

// Unlocking must be called before a call releases its cluster locks.
func (c *Call) Unlocking() {
	if c.grown != 0 {
		c.Rules.announce(c.grown, c.grownSize)
	}
	c.grown = 0
	c.shut = nil
	c.mode = format.LockNull
}

// announce tells the mounts that use a file its new size. The caller holds the write lock, so no
// later size can overtake this one.
func (r *Rules) announce(ino format.Ino, size uint64) {
	a := &r.announcer
	if a.send == nil || a.isFresh(ino) || ino > format.MaxSizeNewsIno || a.overdue.Load() > 0 {
		return
	}
	used, known := a.usedElsewhere(ino)
	if known && !used {
		return
	}
	if !known && r.volume.IsAlone() {
		return
	}
	switch bits, err := a.send(ino, size, known, announceWait.Duration); {
	case err == nil:
		a.setUsed(group(ino), bits)
	case errors.Is(err, context.DeadlineExceeded): // after other errors the mount is about to exit
		announceWait.Expire()
		a.overdue.Add(1)
		r.tasks.Go(func() {
			defer a.overdue.Add(-1)
			_, _ = a.send(ino, size, known, forever)
		})
	}
}

// Grown tells the kernel that another mount, which has the write lock, has made a file longer. It
// returns the inodes of that group whose sizes this mount wants to be told.
func (r *Rules) Grown(ino format.Ino, size uint64) (bits GroupBits) {
	if r.kernel == nil || !r.kernel.Prunes() { // the kernel's references do not say which files are in use
		return bits
	}
	// Without a stale size the news is late, because this mount has had the lock since.
	if r.Refs.Used(ino) && r.Refs.hasStaleSize(ino) {
		r.kernel.Prune([]format.Ino{ino})
		r.Refs.noteAnnounced(ino, size)
		r.kernel.GrowUnlocked(ino, size)
	}
	return r.Refs.Bits(group(ino))
}
