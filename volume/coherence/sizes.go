// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// The kernel takes over the size that a write or a truncation gives a file only when the thread
// that made the call continues. Until then it ignores the sizes in replies to other threads. It
// may also ignore them after another mount had the lock. So before such a reply this mount makes
// sure that the kernel has the size. See doc/design/locking.md#sizes-modes-and-owners.

// resize has the last changes of a file's size on this mount. A thread's own change needs no care,
// since its call has returned when it sends the next request.
type resize struct {
	cutter   resizer // it made the file shorter
	extender resizer // it gave the file another page
	bypasser resizer // it made the file longer, and not by a buffered write
	buffered resizer // it made the file longer by a buffered write
	from     uint64  // the size before the file was made longer
	told     uint64  // the size that the kernel was told since, or 0
}

// resizer is a thread that has changed a size. The zero value stands for no such change.
type resizer struct {
	exists bool
	thread int32 // 0 for all threads outside of the daemon's PID namespace
}

func (r resizer) isOther(thread int32) bool    { return r.exists && r.thread != thread }
func (r resizer) mayBeOther(thread int32) bool { return r.isOther(thread) || r.exists && thread == 0 }

// pagesOf is how many pages hold size bytes. A page fault looks at whole pages.
func pagesOf(size uint64) uint64 { return size/pageSize + (size%pageSize+pageSize-1)/pageSize }

// Resizing is called before other tasks can see that a file's size has changed from old to new.
func (c *Call) Resizing(ino format.Ino, old, new uint64) {
	r := c.Rules
	if pagesOf(new) != pagesOf(old) {
		r.Refs.takeTail(ino)
	}
	switch {
	case r.kernel == nil:
	case new < old:
		r.noteCutter(ino, c.Thread)
		r.growth.pending.lower(ino, new)
		c.cut, c.cutSize = ino, new
	case new > old: // the kernel makes these calls one after the other, so the earlier ones have returned
		x := resize{from: old}
		if pagesOf(new) > pagesOf(old) {
			x.extender = resizer{true, c.Thread}
		}
		if c.Buffered {
			x.buffered = resizer{true, c.Thread}
		} else {
			x.bypasser = resizer{true, c.Thread}
		}
		r.resizes.set(ino, x)
	}
}

func (r *Rules) noteCutter(ino format.Ino, thread int32) {
	r.resizes.update(ino, func(x resize) resize {
		x.cutter = resizer{true, thread}
		return x
	})
}

func (r *Rules) noteTold(ino format.Ino, size uint64) {
	r.resizes.update(ino, func(x resize) resize {
		if x.extender.exists || x.bypasser.exists {
			x.told = size
		}
		return x
	})
}

// mayKnowLess reports whether the kernel may take a file for shorter than size. If it ignored the
// reply to GETATTR, a read would end early, and a mapping of that size would give SIGBUS. If it
// took the reply, the thread would clear the rest of the last page, perhaps after a further write.
func (c *Call) mayKnowLess(ino format.Ino, size uint64) bool {
	switch {
	case c.SizeReply:
		bypassed, _ := c.untoldGrowth(ino, size)
		return bypassed || c.Rules.Refs.hasStaleSize(ino)
	case c.Stat:
		bypassed, extended := c.untoldGrowth(ino, size)
		return bypassed || extended || c.Rules.Refs.hasUntoldSize(ino)
	}
	return false
}

// untoldGrowth reports whether a file has its size from a bypasser or an extender that is another
// thread, and whose call may not have returned yet.
func (c *Call) untoldGrowth(ino format.Ino, size uint64) (bypassed, extended bool) {
	if !c.Rules.IsWritable(ino) {
		return false, false
	}
	x := c.Rules.resizes.get(ino)
	return x.told != size && x.bypasser.mayBeOther(c.Thread), x.told != size && x.extender.mayBeOther(c.Thread)
}

// ConfirmEnd precedes the reply to a READ that ends early, whose lock the caller keeps. The kernel
// fills the rest of the pages with zeros. If it takes the file for longer and ignores the size in
// the reply, programs read these zeros.
func (c *Call) ConfirmEnd(lk *lock.Lock, ino format.Ino) {
	c.Rules.Refs.noteTail(ino)
	c.correct(lk, ino, c.Rules.resizes.get(ino).cutter.isOther(c.Thread))
}

// HasOutgrown follows [Call.ConfirmEnd], and reports whether a write has put data at the end of the
// READ meanwhile. The caller then releases the lock and reads again: a size that the kernel has
// from before a truncation no longer counts as too great, but it would show the zeros of the READ.
func (c *Call) HasOutgrown(lk *lock.Lock, ino format.Ino, end uint64) bool {
	if !c.Rules.IsWritable(ino) {
		return false
	}
	f, err := c.Operation.Inode(lk, ino)
	return err == nil && f.Size > end
}
