// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"sync/atomic"

	"scoutfs/format"
)

// The kernel takes over the size that a write or a truncation gives a file only when the thread
// that made the call continues. Until then it ignores the sizes in replies to other threads. It
// may also ignore them after another mount had the lock. So before such a reply this mount makes
// sure that the kernel has the size. See doc/locking.md#sizes.

// SizingKernel is a [GrowingKernel] whose sizes can be corrected in both directions.
type SizingKernel interface {
	GrowingKernel
	// GrowUnlocked is Grow for a mount that does not have the write lock of the inode. It does not
	// wait for requests.
	GrowUnlocked(ino format.Ino, size uint64)
	// Shrink makes sure that the kernel's size of a file is at most what size returns, and reports
	// whether it could. A READ of the thread waits meanwhile. If the kernel's size is greater,
	// Shrink calls tooLong and makes the kernel send GETATTR.
	Shrink(ino format.Ino, thread int32, size func() uint64, tooLong func()) bool
}

// inodeSlots has a small number for the inode of each stripe that got one last: the low bits of the
// inode number, slotBits up, and the low bits of that number.
type inodeSlots [1 << stripeBits]atomic.Uint64

const slotBits = 22 // enough for any thread id

func slotOf(ino format.Ino, n uint64) uint64 { return uint64(ino)<<slotBits | n&(1<<slotBits-1) }

func (s *inodeSlots) set(ino format.Ino, n uint64) { s[stripeOf(ino)].Store(slotOf(ino, n)) }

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
	told      inodeSlots // how many pages the kernel was told since
}

// addsPage reports whether a file that existed gets another page. A page fault looks at whole pages.
func (s *inodeEdit) addsPage() bool {
	return !s.fresh && isReg(&s.in) && blocksOf(s.in.Size) > blocksOf(s.old.Size)
}

// noteResize is called before other tasks can see a changed inode.
func (o *op) noteResize(s *inodeEdit) {
	r := &o.v.resizes
	switch {
	case s.fresh || !isReg(&s.in):
	case s.in.Size < s.old.Size:
		r.cutters.set(s.ino, uint64(o.c.PID))
	case s.addsPage():
		r.extenders.set(s.ino, uint64(o.c.PID))
		r.told.clear(s.ino)
		fallthrough
	case s.in.Size > s.old.Size:
		r.cutters.clear(s.ino) // the kernel makes these calls one after the other
	}
}

// mayKnowLess reports whether the kernel may take a file for shorter than size, and may ignore the
// reply to GETATTR. A read would end early, and a mapping of that size would give SIGBUS.
func (o *op) mayKnowLess(ino format.Ino, size uint64) bool {
	v, r := o.v, &o.v.resizes
	switch {
	case o.kernel.SizeReply:
		return v.refs.hasStaleSize(ino)
	case !o.kernel.Stat:
		return false
	}
	return v.refs.mayHaveMorePages(ino) ||
		r.extenders.isOther(ino, uint64(o.c.PID)) && !r.told.is(ino, blocksOf(size)) && v.writers.shard(ino).has(ino)
}

// confirmEnd precedes the reply to a READ that ends early, whose lock the caller keeps. The kernel
// fills the rest of the pages with zeros. If it takes the file for longer and ignores the size in
// the reply, programs read these zeros.
func (o *op) confirmEnd(ino format.Ino) {
	v := o.v
	if !v.resizes.cutters.isOther(ino, uint64(o.c.PID)) && !v.refs.mayBeCut(ino) {
		return
	}
	k, ok := v.kernel.(SizingKernel)
	if !ok {
		return
	}
	size := func() uint64 {
		var in format.Inode
		if o.readInode(o.c.kept.lk, ino, &in) != nil {
			return maxFileSize
		}
		return in.Size
	}
	tooLong := func() { v.refs.clearStaleSize(ino) } // a Grow would wait for the page of this READ
	if k.Shrink(ino, o.c.PID, size, tooLong) {
		v.refs.clearCut(ino)
	}
}
