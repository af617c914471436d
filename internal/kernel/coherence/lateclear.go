// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/format"
)

// A thread that takes another size from a reply then clears the cached page behind that size, and
// holds no lock against writes. If the file has grown again by then, the page keeps zeros in place
// of the new bytes. A notification clears nothing, so the kernel gets greater sizes in that way.
// Where only a reply can bring the size, the page is dropped a little later.

// clearTime is how long a thread may need from its reply until it has cleared the page.
const clearTime = time.Second

// accessTime is how long a drop waits for a thread to take a new mode or owner from its reply.
const accessTime = clearTime / 2

// sizeRange limits the size that the kernel had of a file while another mount could change it.
type sizeRange struct{ least, most uint64 }

// sizesAtLoss returns the ranges of the inodes in use at a loss of the lock. s is the state since
// the previous loss, and files has the inodes that are in memory.
func (s *staleGroup) sizesAtLoss(used []format.Ino, files map[format.Ino]Inode) map[format.Ino]sizeRange {
	ranges := make(map[format.Ino]sizeRange)
	for _, ino := range used {
		x, known := s.kernelSizes[ino]
		if f := files[ino]; f.Regular {
			if !known || !s.untold.Has(ino) {
				x.least = f.Size
			}
			if !s.cuts.Has(ino) {
				x.most = f.Size
			}
			ranges[ino] = sizeRange{min(x.least, f.Size), max(x.most, f.Size)}
		} else if known {
			ranges[ino] = x
		}
	}
	return ranges
}

// noteAnnounced records a size that the kernel is told while another mount has the lock.
func (r *Refs) noteAnnounced(ino format.Ino, size uint64) {
	r.withStale(ino, func(s *staleGroup) {
		if x, ok := s.kernelSizes[ino]; ok {
			s.kernelSizes[ino] = sizeRange{x.least, max(x.most, size)}
		}
	})
}

// news is what other mounts have done to a file, and the kernel may not know yet.
type news struct {
	longer, shorter, access bool
	any                     bool // the size may have changed, also in ways that this mount cannot know
}

func (r *Refs) newsOf(ino format.Ino, f Inode) (n news) {
	r.withStale(ino, func(s *staleGroup) {
		x, known := s.kernelSizes[ino]
		n.longer = known && s.untold.Has(ino) && f.Size > x.least
		n.shorter = s.cuts.Has(ino) && f.Size < x.most
		n.any = s.cuts.Has(ino) || s.untold.Has(ino)
		n.access = s.access.isNew(ino, f.Access)
	})
	return n
}

// GuardEntry precedes a reply that gives the kernel a name with the attributes f. If that could
// raise the kernel's size, it makes the kernel ignore them. The next GETATTR then tells the size.
func (c *Call) GuardEntry(ino format.Ino, f Inode) {
	c.sendAccess(ino, f)
	if c.Rules.sizing == AllSizes && f.Regular && c.planSize(ino, f) {
		c.Rules.DropAttributes(ino)
	}
}

// planSize reports whether a reply with f could raise the kernel's size, and may be ignored. If the
// kernel has to take another size from the reply, planSize has the last page dropped later.
func (c *Call) planSize(ino format.Ino, f Inode) (withhold bool) {
	n := c.Rules.Refs.newsOf(ino, f)
	bypassed, _ := c.untoldGrowth(ino, f.Size)
	longer := n.longer || bypassed
	differs := n.shorter || longer && n.access
	if differs {
		c.Rules.dropEndLater(ino, f.Size)
	}
	if f.Size%pageSize != 0 && (differs || n.any && c.Rules.IsWritable(ino)) {
		c.Rules.kernel.MayClear(NewEnd{ino, int64(f.Size), c.Thread, differs && c.Rules.IsWritable(ino)})
	}
	return longer && !n.access
}

// lateDrops are the files whose last pages are about to be dropped. Each has one timer.
type lateDrops struct {
	closed atomic.Bool
	mu     sync.Mutex
	next   map[format.Ino]byteRange // the ends in replies since the timer began; +checklocks:mu
}

// add notes the end of a file, and reports whether the file has no timer yet.
func (d *lateDrops) add(ino format.Ino, end int64) (first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.next == nil {
		d.next = make(map[format.Ino]byteRange)
	}
	x, has := d.next[ino]
	x.extend(byteRange{end - 1, end})
	d.next[ino] = x
	return !has
}

// take returns the ends that were added since the last call. Without any, it forgets the file.
func (d *lateDrops) take(ino format.Ino) (x byteRange, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x = d.next[ino]; x.to == 0 {
		delete(d.next, ino)
		return x, false
	}
	d.next[ino] = byteRange{}
	return x, true
}

// dropEndLater drops the page in which a file of that size ends, after one or two clearTimes.
func (r *Rules) dropEndLater(ino format.Ino, size uint64) {
	if size%pageSize != 0 && r.lateDrops.add(ino, int64(size)) {
		r.scheduleDrop(ino)
	}
}

func (r *Rules) scheduleDrop(ino format.Ino) {
	x, ok := r.lateDrops.take(ino)
	if !ok {
		return
	}
	r.tasks.After(clearTime, func() { r.dropEnds(ino, x) })
}

// dropEnds drops the pages in x. That makes the kernel ignore a GETATTR that is under way, so it
// keeps clear of those that bring a new mode or owner.
func (r *Rules) dropEnds(ino format.Ino, x byteRange) {
	if r.lateDrops.closed.Load() {
		return
	}
	switch needless, wait := r.Refs.planLateDrop(ino); {
	case needless:
	case wait:
		r.tasks.After(accessTime, func() { r.dropEnds(ino, x) })
		return
	default:
		r.kernel.InvalidateRange(ino, x.from, x.to)
	}
	r.scheduleDrop(ino)
}

// planLateDrop reports whether a revocation has left the kernel no pages of a file, and whether a
// reply has brought a new mode or owner since the last call.
func (r *Refs) planLateDrop(ino format.Ino) (needless, wait bool) {
	r.withStale(ino, func(s *staleGroup) {
		needless, wait = s.uncached.Has(ino), s.access.replied.Has(ino)
		s.access.replied.Clear(ino)
	})
	return needless, wait
}
