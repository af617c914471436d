// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"math"
	"sync/atomic"

	"scoutfs/format"
	"scoutfs/lock"
)

// The kernel takes over the size that a write or a truncation gives a file only when the thread
// that made the call continues. Until then it ignores the sizes in replies to other threads. It
// may also ignore them after another mount had the lock. So before such a reply this mount makes
// sure that the kernel has the size. See doc/locking.md#sizes.

// inodeSlots has a small number for the inode of each stripe that got one last: the low bits of the
// inode number, slotBits up, and the low bits of that number.
type inodeSlots [1 << stripeBits]atomic.Uint64

const (
	stripeBits = 10
	slotBits   = 22 // enough for any thread id
)

func stripeOf(ino format.Ino) uint64 { return uint64(ino) * 0x9e3779b97f4a7c15 >> (64 - stripeBits) }

func slotOf(ino format.Ino, n uint64) uint64 { return uint64(ino)<<slotBits | n&(1<<slotBits-1) }

func (s *inodeSlots) set(ino format.Ino, n uint64) { s[stripeOf(ino)].Store(slotOf(ino, n)) }

// setIf sets the number of ino, or else clears it.
func (s *inodeSlots) setIf(set bool, ino format.Ino, n uint64) {
	if set {
		s.set(ino, n)
	} else {
		s.clear(ino)
	}
}

func (s *inodeSlots) is(ino format.Ino, n uint64) bool {
	return s[stripeOf(ino)].Load() == slotOf(ino, n)
}

// isOther reports whether ino has a number, and another one than n.
func (s *inodeSlots) isOther(ino format.Ino, n uint64) bool {
	diff := s[stripeOf(ino)].Load() ^ slotOf(ino, n)
	return diff != 0 && diff>>slotBits == 0
}

func (s *inodeSlots) clear(ino format.Ino) {
	if slot := &s[stripeOf(ino)]; (slot.Load()^slotOf(ino, 0))>>slotBits == 0 {
		slot.Store(0)
	}
}

// resizes are the last changes of sizes on this mount. A thread's own change needs no care, since
// its call has returned when it sends the next request.
type resizes struct {
	cutters   inodeSlots // the thread that made a file shorter
	extenders inodeSlots // the thread that gave it another page
	bypassers inodeSlots // the thread that made it longer, unless that was a buffered write
	told      inodeSlots // the tag of the size that the kernel was told since
}

// sizeTag fits a size into a slot. The divisor is a prime, so that sizes of whole blocks differ.
func sizeTag(size uint64) uint64 { return size % (1<<slotBits - 3) }

// pagesOf is how many pages hold size bytes. A page fault looks at whole pages.
func pagesOf(size uint64) uint64 { return size/pageSize + (size%pageSize+pageSize-1)/pageSize }

// Resizing is called before other tasks can see that a file's size has changed from old to new.
func (c *Call) Resizing(ino format.Ino, old, new uint64) {
	r := &c.Rules.resizes
	switch {
	case new < old:
		r.cutters.set(ino, uint64(c.Thread))
	case new > old: // the kernel makes these calls one after the other, so the earlier ones have returned
		r.extenders.setIf(pagesOf(new) > pagesOf(old), ino, uint64(c.Thread))
		r.bypassers.setIf(!c.Buffered, ino, uint64(c.Thread))
		r.told.clear(ino)
		r.cutters.clear(ino)
	}
}

// AppendedEarly follows an append that went to an offset before the one that the kernel had sent.
// The kernel is about to count the data behind its own end.
func (r *Rules) AppendedEarly(ino format.Ino) { r.resizes.cutters.set(ino, 0) }

// mayKnowLess reports whether the kernel may take a file for shorter than size. If it ignored the
// reply to GETATTR, a read would end early, and a mapping of that size would give SIGBUS. For what
// happens if it takes the reply, see lateclear.go.
func (c *Call) mayKnowLess(ino format.Ino, size uint64) bool {
	r, last := c.Rules, &c.Rules.resizes
	switch {
	case c.SizeReply:
		return r.Refs.hasStaleSize(ino) || c.isUntold(&last.bypassers, ino, size)
	case !c.Stat:
		return false
	}
	return r.Refs.hasUntoldSize(ino) || c.isUntold(&last.extenders, ino, size) || c.isUntold(&last.bypassers, ino, size)
}

// isUntold reports whether a file has its size from another thread in slots, whose call may not
// have returned yet. All threads outside of the daemon's PID namespace have the number 0.
func (c *Call) isUntold(slots *inodeSlots, ino format.Ino, size uint64) bool {
	return (slots.isOther(ino, uint64(c.Thread)) || slots.is(ino, 0)) &&
		!c.Rules.resizes.told.is(ino, sizeTag(size)) && c.Rules.IsWritable(ino)
}

// ConfirmEnd precedes the reply to a READ that ends early, whose lock the caller keeps. The kernel
// fills the rest of the pages with zeros. If it takes the file for longer and ignores the size in
// the reply, programs read these zeros.
func (c *Call) ConfirmEnd(lk *lock.Lock, ino format.Ino) {
	r := c.Rules
	if r.sizing != AllSizes || !r.resizes.cutters.isOther(ino, uint64(c.Thread)) && !r.Refs.mayBeCut(ino) {
		return
	}
	size := func() uint64 {
		f, err := c.Operation.Inode(lk, ino)
		if err != nil {
			return math.MaxInt64
		}
		return f.Size
	}
	tooLong := func() { r.Refs.clearStaleSize(ino) } // a Grow would wait for the page of this READ
	if r.kernel.Shrink(ino, c.Thread, size, tooLong) {
		r.Refs.clearCut(ino)
	}
}
