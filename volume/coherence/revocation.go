// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// A revocation serves requests of the kernel under the old mode, and then has to drop what they
// brought. A program could go on like that for ever. So an inode passes through three states:
//
//   - Open: all requests are served.
//   - Shut, after too many requests: the kernel gets no new pages. Reads of pages wait, and a write
//     drops its own pages. Writeback and truncations are served, since dirty pages need both.
//   - Sealed, when its pages have been dropped once more: all requests wait for the next grant.
//
// See doc/design/locking.md#every-revocation-ends.

const (
	// maxLateRequests is how many requests for one inode a revocation serves before it shuts the
	// inode. One system call makes up to four.
	maxLateRequests = 16
	// maxWaitingReads is how many reads of pages may wait without a look at their threads. The
	// kernel sends only some hundred background requests at once, and writeback is among them.
	maxWaitingReads = 64
)

// Use is what a request that is served during a revocation does in the kernel.
type Use uint8

// The uses.
const (
	UseInode      Use = iota // a thread waits for it, and it brings no pages of a file
	UseBackground            // writeback or direct I/O: it may keep other writeback waiting
	useSize                  // a read waits for the size in the reply
	useFill                  // it fills pages
	useBuffered              // a write whose data is in the kernel's pages
)

// revocations are those of inode groups that are under way.
type revocations struct {
	count atomic.Int32 // length of groups, so that a request needs no mutex while there are none

	mu     sync.Mutex
	groups map[uint64]*revocation // guarded by mu
	reads  int                    // the sum of their reads; guarded by mu

	keptOpen []format.Ino // see [Rules.keepOpen]; guarded by mu
}

// revocation takes the kernel's caches of one group from mode old to mode new.
type revocation struct {
	rules    *Rules
	lk       *lock.Lock
	old, new format.LockMode
	began    time.Time

	dropping turns // lets one call of drop run at a time

	// The mutex of the revocations guards the rest.
	requests              [format.LockGroup]uint8
	shut, sealing, sealed GroupBits
	reopened              GroupBits     // since the present drop began
	drops                 int           // tasks that wait for the kernel to drop pages
	reads                 int           // reads of pages that were made to wait
	ended                 bool          // the lock admits no more requests under the old mode
	changed               chan struct{} // closed by wakeLocked; nil if no request waits
}

// Yield is called when another mount has asked for a write lock, which still serves all users. The
// revocation begins when wait, which may be nil, has returned. over is closed after the revocation.
func (r *Rules) Yield(lk *lock.Lock, over <-chan struct{}) (wait func()) {
	if r.kernel == nil {
		return nil
	}
	return r.kernel.FinishAppends(format.Ino(lk.Start.First), over)
}

// Revoke is called before the lock of a group goes from mode old to mode new, and before the
// commit.
func (r *Rules) Revoke(lk *lock.Lock, old, new format.LockMode) {
	grp := group(format.Ino(lk.Start.First))
	r.revokeKernel(lk, old, new)
	// Other mounts can now begin to use the group's files, so the record of their use expires.
	if old == format.LockWrite {
		r.announcer.forget(grp)
	}
	if new == format.LockNull {
		r.Refs.markStale(grp, true, r.cachedInodes(lk))
	}
}

// revokeKernel drops what the kernel has cached of a group of inodes and may not keep under the new
// mode. It repeats this for what the kernel was sent meanwhile, until there is nothing new. Then it
// admits no more requests for pages.
func (r *Rules) revokeKernel(lk *lock.Lock, old, new format.LockMode) {
	if r.kernel == nil {
		// There is nothing to drop, but the page users still have to leave.
		for len(r.locks.CloseAdmission(lk)) > 0 {
		}
		return
	}
	defer r.kernel.BeginRevocation()()
	grp := group(format.Ino(lk.Start.First))
	first := format.Ino(grp * format.LockGroup)
	if new == format.LockNull && r.Refs.hasDirs(grp) {
		r.kernel.InvalidateGroupNames(first)
	}
	all := r.Refs.known(grp)
	rev := &revocation{rules: r, lk: lk, old: old, new: new, began: time.Now()}
	rev.begin()
	rev.drop(slices.Clone(r.Refs.cached(all)))
	for late := r.locks.CloseAdmission(lk); len(late) > 0; late = r.locks.CloseAdmission(lk) {
		slices.Sort(late)
		rev.drop(slices.Compact(late))
	}
	rev.end()
	if new == format.LockNull && len(all) > 0 {
		for _, ino := range r.Refs.cached(all) {
			f, _ := r.volume.CachedInode(lk, ino)
			r.kernel.LoseLock(ino, r.Refs.leastSize(ino, f.Size))
		}
		r.kernel.Prune(slices.DeleteFunc(all, r.Refs.hasKeptPages))
	}
}

// begin makes the requests for the inodes of the group pass [Call.admit].
func (r *revocation) begin() {
	all := &r.rules.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.groups == nil {
		all.groups = make(map[uint64]*revocation)
	}
	all.groups[r.group()] = r
	all.count.Store(int32(len(all.groups)))
}

func (r *revocation) group() uint64 { return group(format.Ino(r.lk.Start.First)) }

// end lets the requests that wait ask for the lock again.
func (r *revocation) end() {
	all := &r.rules.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.groups, r.group())
	all.count.Store(int32(len(all.groups)))
	all.reads -= r.reads
	r.ended = true
	r.wakeLocked()
	if r.reads > 0 {
		for _, ino := range r.shut.list(r.group()) {
			r.rules.volume.WakePages(ino)
		}
	}
}

func (r *revocation) wakeLocked() {
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// keepOpen opens an inode again, and keeps it open until end is called. The daemon's stat has to
// clear pages under this grant, and a READ that waits for the next one would keep them locked.
func (r *Rules) keepOpen(ino format.Ino) (end func()) {
	all := &r.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	all.keptOpen = append(all.keptOpen, ino)
	rev := all.groups[group(ino)]
	if rev != nil && rev.shut.Has(ino) && time.Since(rev.began) < openTime.Duration {
		rev.shut.Clear(ino)
		rev.sealing.Clear(ino)
		rev.sealed.Clear(ino)
		rev.reopened.Set(ino)
		rev.wakeLocked()
		r.volume.WakePages(ino)
	}
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		i := slices.Index(all.keptOpen, ino)
		all.keptOpen = slices.Delete(all.keptOpen, i, i+1)
	}
}

// needsOld reports whether the old mode serves a request and the new one does not.
func (r *revocation) needsOld(mode format.LockMode) bool {
	if mode == format.LockWrite {
		return r.old == format.LockWrite
	}
	return r.new == format.LockNull
}

// Acquire locks the group of ino for a request that a revocation may have to wait for, because the
// kernel has locked a page for it or holds back writeback. Such a request is served even while the
// lock is being taken away. [Rules.Release] ends the use of the lock.
func (c *Call) Acquire(ino format.Ino, mode format.LockMode, use Use) (*lock.Lock, error) {
	shut, err := c.admit(ino, mode, use)
	if err != nil {
		return nil, err
	}
	lk, err := c.Rules.locks.AcquirePage(c.Context, ino, mode)
	if err != nil {
		return nil, err
	}
	c.mode = mode
	if shut != nil && shut.entered(ino, mode) {
		c.shut = shut
	}
	return lk, nil
}

// Release ends a use that [Call.Acquire] began. It marks the inode only now: a revocation that has
// begun must not invalidate the inode before the kernel has the reply.
func (r *Rules) Release(lk *lock.Lock, ino format.Ino, mode format.LockMode, transSeq uint64) {
	r.Refs.MarkCached(ino)
	r.locks.Release(lk, mode, transSeq)
}

// admit waits until a request may ask for the lock of ino. If the inode is shut, it returns the
// revocation. A read of pages does not wait here: see [Operation].
func (c *Call) admit(ino format.Ino, mode format.LockMode, use Use) (*revocation, error) {
	for c.Rules.revocations.count.Load() > 0 {
		shut, changed, err := c.tryAdmit(ino, mode, use)
		if changed == nil {
			return shut, err
		}
		c.Rules.tasks.Wait(noLimit, changed, c.Context.Done())
		if !syncs.IsClosed(changed) {
			return nil, syscall.EINTR
		}
	}
	return nil, nil
}

// tryAdmit is one attempt of admit. If the request has to wait, it returns what for.
func (c *Call) tryAdmit(ino format.Ino, mode format.LockMode, use Use) (*revocation, <-chan struct{}, error) {
	all := &c.Rules.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	r := all.groups[group(ino)]
	if r == nil || !r.needsOld(mode) {
		return nil, nil, nil
	}
	if !r.shut.Has(ino) {
		n := &r.requests[ino%format.LockGroup]
		*n = min(*n, c.Rules.lateRequests-1) + 1
		staysOpen := *n < c.Rules.lateRequests || slices.Contains(all.keptOpen, ino)
		if staysOpen && !openTime.IsOver(r.began) {
			return nil, nil, nil
		}
		r.shut.Set(ino)
		return r, nil, nil
	}
	if use == useFill {
		return nil, nil, c.waitForPagesLocked(r, ino)
	}
	// A sealed inode admits background requests only during a drop. beginDrop says why.
	if use == useSize || r.sealed.Has(ino) && (use != UseBackground || r.drops == 0) {
		if r.changed == nil {
			r.changed = make(chan struct{})
		}
		return nil, r.changed, nil
	}
	return r, nil, nil
}

// waitForPagesLocked returns the error that makes a read of pages wait for the end of r. The kernel
// keeps its pages locked, and invalidations leave them out.
func (c *Call) waitForPagesLocked(r *revocation, ino format.Ino) error {
	if c.Readahead {
		return syscall.EAGAIN
	}
	r.reads++
	all := &c.Rules.revocations
	all.reads++
	return c.Operation.WaitForPages(ino, all.reads > maxWaitingReads)
}

// entered is called by a request for a shut inode that has got the lock. It reports whether that
// happened under the old mode. The first such request has the inode sealed. The revocation cannot
// do that itself: it waits until no request uses the lock, which may never be.
func (r *revocation) entered(ino format.Ino, mode format.LockMode) bool {
	all := &r.rules.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	if !r.ended && r.shut.Has(ino) && !r.sealing.Has(ino) {
		r.sealing.Set(ino)
		r.rules.locks.Again(r.lk, mode) // writeback is admitted while the lock has a user
		r.rules.tasks.Go(func() {
			defer r.rules.locks.Release(r.lk, mode, 0)
			r.drop([]format.Ino{ino})
		})
	}
	return !r.ended
}

// drop makes the kernel forget what it may not keep of some inodes under the new mode, and seals
// those that were shut before.
func (r *revocation) drop(inos []format.Ino) {
	defer close(r.dropping.take(r.rules.tasks))
	all := &r.rules.revocations
	all.mu.Lock()
	shut, sealed := r.shut, r.sealed
	r.reopened = GroupBits{}
	all.mu.Unlock()
	if r.new == format.LockNull { // a request that waits may have locked a page of a sealed inode
		r.rules.dropKnown(inos, func(ino format.Ino) bool { return !sealed.Has(ino) || r.rules.dropAttributes(ino) })
	}
	if inos = slices.DeleteFunc(inos, sealed.Has); len(inos) == 0 {
		return
	}
	defer r.beginDrop()()
	if r.new == format.LockNull {
		r.rules.dropInodes(r.lk, inos, r.old)
	} else {
		r.rules.dropWritten(inos)
	}
	// The commit that follows has to include the data of the pages that were dropped.
	if r.old == format.LockWrite {
		r.rules.syncPages(inos)
		r.rules.volume.ReturnBlocks(inos)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, ino := range inos {
		if shut.Has(ino) && !r.reopened.Has(ino) {
			r.sealed.Set(ino)
		}
	}
}

// beginDrop admits background requests for sealed inodes until end is called. While they wait, the
// kernel may not send the writeback that dropping a page needs.
func (r *revocation) beginDrop() (end func()) {
	all := &r.rules.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	r.drops++
	r.wakeLocked()
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		r.drops--
	}
}

// Wrote follows a write of n bytes at off, before its lock is released. It drops the pages that the
// write has brought to a shut inode.
func (c *Call) Wrote(ino format.Ino, off int64, n int) {
	if c.shut != nil && c.Buffered {
		c.shut.dropBuffered(ino, off, n)
	}
}

// dropBuffered drops the whole pages of a write. Only those become valid, and the kernel may keep
// another one locked.
func (r *revocation) dropBuffered(ino format.Ino, off int64, n int) {
	from, to := int64(pagesOf(uint64(off)))<<format.SmallShift, (off+int64(n))&^(format.SmallSize-1)
	if from >= 0 && from < to {
		defer r.beginDrop()()
		r.rules.kernel.InvalidateRange(ino, from, to)
		r.rules.syncPages([]format.Ino{ino})
	}
}
