// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"time"

	"scoutfs/format"
	"scoutfs/lock"
)

// The kernel looks at the size that it knows before it reads a page for a mapping, and sends no
// request: behind that size a program gets SIGBUS. Other mounts announce new sizes, but not those
// of the original or of earlier releases, and an announcement can be missed. So this mount also
// acquires the lock again for files that are in use here, and tells the kernel the new sizes. That
// costs the other mount a commit, so only the first time is immediate: the pause doubles while the
// other mount keeps writing.
//
// A read beyond that size sends GETATTR, but the kernel ignores the reply if the inode was
// invalidated, or a write has extended it, since the read began. The daemon cannot know when that
// was. So the first such request after another mount has had the lock also tells the size with
// Grow, which the kernel never ignores.

const (
	growDelay    = 5 * time.Millisecond // until the kernel has forgotten what it does not use
	minGrowPause = 100 * time.Millisecond
	maxGrowPause = 2 * time.Second
	maxGrowWait  = 100 * time.Millisecond // for a page: the request that has it may wait for the lock
	maxSizeWait  = time.Second            // the same where such a request can use the lock
)

// growth is the files that may be growing on other mounts, by lock group.
type growth struct {
	mu     sync.Mutex
	groups map[uint64]*growing // +checklocks:mu
	wake   chan struct{}       // of capacity 1

	updates [64]turns // by group; a turn lasts from reading a size until the kernel has it
	pending pendingSizes
}

// beginUpdate waits for other updates of sizes in the group of ino. Closing the result ends this
// one.
func (r *Rules) beginUpdate(ino format.Ino) chan<- struct{} {
	return r.growth.updates[group(ino)%uint64(len(r.growth.updates))].take(r.tasks)
}

// Truncated follows an attempt to set the size of a file, and precedes its reply.
func (c *Call) Truncated(ino format.Ino) {
	if c.cut == ino {
		c.Rules.growth.pending.truncated(c.Rules.tasks, ino, c.cutSize)
	}
	c.cut = 0
}

// growing is the files of a group.
type growing struct {
	sizes map[format.Ino]uint64 // that the kernel knows; nil: the lock was not taken away since last time
	due   time.Time             // when to take the lock back, or to forget the group
	pause time.Duration         // until the next time
}

// watchSizes notes the sizes of files that are in use here before the lock of their group goes.
func (r *Rules) watchSizes(grp uint64, files map[format.Ino]Inode) {
	if r.sizing == NoSizes || !r.kernel.Prunes() {
		return
	}
	sizes := make(map[format.Ino]uint64)
	for _, ino := range r.Refs.List(grp) {
		if f, ok := files[ino]; ok && f.Regular {
			sizes[ino] = f.Size
		} else if !ok && r.inherited {
			sizes[ino] = 0 // unknown
		}
	}
	if len(sizes) == 0 {
		return
	}
	g := &r.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.groups == nil {
		g.groups = make(map[uint64]*growing)
	}
	x := g.groups[grp]
	if x == nil {
		x = &growing{due: time.Now().Add(growDelay)}
		g.groups[grp] = x
	}
	for ino, old := range x.sizes { // the kernel has not heard of a change since
		if size, ok := sizes[ino]; ok {
			sizes[ino] = min(size, old)
		}
	}
	x.sizes = sizes
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// next returns the files of a group whose time has come, or how long to wait for one.
func (g *growth) next() (sizes map[format.Ino]uint64, wait time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	wait = time.Hour
	for nr, x := range g.groups {
		left := time.Until(x.due)
		switch {
		case left > 0:
			wait = min(wait, left)
		case x.sizes == nil:
			delete(g.groups, nr)
		default:
			sizes, x.sizes = x.sizes, nil
			x.pause = min(max(2*x.pause, minGrowPause), maxGrowPause)
			x.due = time.Now().Add(x.pause)
			return sizes, 0
		}
	}
	return nil, wait
}

// NextGrowth returns the files of a group whose sizes are due for [Call.TellGrown]. If there are
// none, it returns how long to wait. The channel ends that wait early.
func (r *Rules) NextGrowth() (sizes map[format.Ino]uint64, wait time.Duration, wake <-chan struct{}) {
	sizes, wait = r.growth.next()
	return sizes, wait, r.growth.wake
}

// TellGrown reads the sizes of files of one group again, and tells the kernel those that have
// grown. If none is in use any more, it does not ask for the lock. It keeps the lock until the
// kernel knows: else another mount could change a size again, and the kernel doubts an answer with
// the new one that it gets at this moment.
func (c *Call) TellGrown(sizes map[format.Ino]uint64) {
	r := c.Rules
	var used []format.Ino
	for ino := range sizes {
		if r.Refs.Used(ino) {
			used = append(used, ino)
		}
	}
	if len(used) == 0 {
		return
	}
	lk, err := r.locks.Acquire(c.Context, lock.InodeGroup(used[0]), format.LockRead) // a size is nothing to invalidate
	if err != nil {
		return
	}
	defer r.locks.Release(lk, format.LockRead, 0)
	defer close(r.beginUpdate(used[0]))
	var grown []*PendingSize
	for _, ino := range used {
		p := r.growth.pending.begin(ino)
		f, err := c.Operation.Inode(lk, ino)
		// The kernel must not ignore a GETATTR that has waited for the same lock.
		newAccess := r.Refs.hasOtherAccess(ino, f.Access)
		if err == nil && !newAccess && f.Regular && pagesOf(f.Size) > pagesOf(sizes[ino]) { // it looks at whole pages
			grown = append(grown, p.lower(f.Size))
		} else {
			p.end()
		}
	}
	if len(grown) > 0 {
		r.tellSizes(maxGrowWait, grown...)
	}
}

// ConfirmSize precedes the reply to a GETATTR that has read f. It tells the kernel the size of a
// file that another mount or thread may have extended. That makes the kernel ignore the reply, so
// it is left out if the reply has a new mode or owner.
//
// If it returns true, the caller releases the lock and starts again. The last page is then locked
// for a READ that waits for the end of a revocation, so the size cannot be told before that.
func (c *Call) ConfirmSize(lk *lock.Lock, ino format.Ino, f Inode) (again bool) {
	c.bringsAccess = (c.Stat || c.SizeReply) && c.sendAccess(ino, f)
	if c.Rules.sizing == AllSizes && f.Regular && (c.Stat || c.SizeReply) {
		c.planSize(ino, f)
	}
	if c.Stat && f.Regular && c.Rules.Refs.isNewAccess(ino, f.Access) {
		return false
	}
	return c.mayKnowLess(ino, f.Size) && c.Rules.sizing != NoSizes && c.refreshSize(lk, ino)
}

func (c *Call) refreshSize(lk *lock.Lock, ino format.Ino) (again bool) {
	r := c.Rules
	defer close(r.beginUpdate(ino))
	p := r.growth.pending.begin(ino)
	f, err := c.Operation.Inode(lk, ino)
	if err != nil || !c.mayKnowLess(ino, f.Size) { // the caller has met the error too
		p.end()
		return false
	}
	switch p.lower(f.Size); {
	case !f.Regular:
		p.end()
		r.Refs.clearStaleSize(ino)
	case r.sizing == AllSizes && !c.SizeReply && r.volume.Mode(lk) != format.LockWrite:
		r.kernel.GrowUnlocked(ino, p.Take()) // the request that has the last page may wait for the upgrade
		p.end()
		r.Refs.clearUntoldSize(ino)
	default:
		r.tellSizes(maxSizeWait, p)
		if !p.wasTaken() && r.revocations.isShut(ino) {
			return c.SizeReply
		}
		r.Refs.clearStaleSize(ino)
	}
	r.noteTold(ino, p.current())
	return false
}

// tellSizes sends and ends the sizes, and waits for at most wait. The kernel sets a size before it
// waits for a page.
func (r *Rules) tellSizes(wait time.Duration, sizes ...*PendingSize) {
	told := make(chan struct{})
	r.telling.Add(1)
	r.tasks.Go(func() {
		defer r.telling.Done()
		defer close(told)
		for _, p := range sizes {
			r.kernel.GrowPending(p)
			p.end()
		}
	})
	r.tasks.Wait(wait, told, nil)
}
