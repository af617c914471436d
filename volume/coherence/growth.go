// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// A read beyond the kernel's size sends GETATTR, but the kernel ignores the reply if the inode was
// invalidated, or a write has extended it, since the read began. The daemon cannot know when that
// was. So it tells a greater size with Grow, which the kernel never ignores.

// growth is the greater sizes that are being told.
type growth struct {
	updates [64]turns // indexed by group; a turn lasts from reading a size until the kernel has it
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

// ConfirmSize precedes the reply to a GETATTR that has read a size. It makes the kernel's copy
// right, so that it does not matter whether the kernel takes the reply. If that needs the write
// lock, it returns false. The caller then releases its lock, and begins again with
// [Call.AcquireToRead].
func (c *Call) ConfirmSize(lk *lock.Lock, ino format.Ino, size uint64) (done bool) {
	if c.Stat || c.SizeReply {
		c.mustLower = c.mode != format.LockWrite && c.Rules.lowersOnlyUnderW(ino, size)
		if c.mustLower {
			return false
		}
		c.correct(lk, ino, false)
	}
	if c.mayKnowLess(ino, size) && c.Rules.kernel != nil {
		c.refreshSize(lk, ino)
	}
	return true
}

// CoverData makes the kernel's size of a file reach to end, up to which the file has data. The
// caller keeps truncations out meanwhile.
//
// Writeback clears a page behind the kernel's size, and so does each call that extends the file. A
// mapping would then store these zeros over what another mount has appended, which is not announced
// inside of a page. So no page may have data behind that size, and CoverData precedes the reply to
// each READ of pages. It also precedes fallocate and a truncation, which take note of the kernel's
// size and only then wait for the page of a READ.
func (c *Call) CoverData(ino format.Ino, end uint64) {
	r := c.Rules
	if r.kernel != nil && r.Refs.mayEndBefore(ino, end) {
		r.Refs.noteLeast(ino, r.kernel.Cover(ino, c.Thread, end))
	}
}

// Delivering precedes the reply to a READ of pages that has the bytes [off, end). It is CoverData,
// also for a buffered write of this mount whose thread has not raised the kernel's size yet.
func (c *Call) Delivering(ino format.Ino, off, end uint64) {
	c.CoverData(ino, end)
	r := c.Rules
	if r.kernel == nil || !r.IsMappable(ino) {
		return
	}
	x := r.resizes.get(ino)
	hasOldEnd := off < x.from && x.from < end && x.from%pageSize != 0
	if hasOldEnd && x.buffered.mayBeOther(c.Thread) {
		r.kernel.Cover(ino, c.Thread, end)
	}
}

func (c *Call) refreshSize(lk *lock.Lock, ino format.Ino) {
	r := c.Rules
	defer close(r.beginUpdate(ino))
	p := r.growth.pending.begin(ino)
	f, err := c.Operation.Inode(lk, ino)
	if err != nil || !c.mayKnowLess(ino, f.Size) { // the caller has met the error too
		p.end()
		return
	}
	switch p.lower(f.Size); {
	case !f.Regular:
		p.end()
		r.Refs.clearStaleSize(ino)
	case r.kernel != nil && !c.SizeReply && r.volume.Mode(lk) != format.LockWrite:
		r.kernel.GrowUnlocked(ino, p.Take()) // the request that has the last page may wait for the upgrade
		p.end()
		r.Refs.clearUntoldSize(ino)
	default:
		r.tellSize(p)
		r.Refs.clearStaleSize(ino)
	}
	r.noteTold(ino, p.current())
}

// tellSize sends and ends a size. The kernel sets the size before it waits for a page.
func (r *Rules) tellSize(p *PendingSize) {
	told := make(chan struct{})
	r.telling.Add(1)
	r.tasks.Go(func() {
		defer r.telling.Done()
		defer close(told)
		r.kernel.GrowPending(p)
		p.end()
	})
	pageWait.await(r.tasks, told)
}
