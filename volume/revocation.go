// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/format"
	"scoutfs/lock"
)

// A revocation serves requests of the kernel under the old mode, and then has to drop what they
// brought. A program could go on like that for ever. So an inode passes through three states:
//
//   - Open: all requests are served.
//   - Shut, after too many requests: the kernel gets no new pages. Reads of pages wait, and a write
//     drops its own pages. Writeback and truncations are served, since dirty pages need both.
//   - Sealed, when its pages have been dropped once more: all requests wait for the next grant.
//
// See doc/locking.md#every-revocation-ends.

const (
	// maxLateRequests is how many requests for one inode a revocation serves before it shuts the
	// inode. One system call makes up to four.
	maxLateRequests = 16
	// maxOpenTime is the age of a revocation from which the first request shuts an inode.
	maxOpenTime = time.Second
	// maxWaitingReads is how many reads of pages may wait without a look at their threads. The
	// kernel sends only some hundred background requests at once, and writeback is among them.
	maxWaitingReads = 64
)

// pageUse is what a request that is served during a revocation does in the kernel.
type pageUse uint8

const (
	useInode      pageUse = iota // a thread waits for it, and it brings no pages of a file
	useBackground                // writeback or direct I/O: it may keep other writeback waiting
	useSize                      // a read waits for the size in the reply
	useFill                      // it fills pages
	useBuffered                  // a write whose data is in the kernel's pages
)

// revocations are those of inode groups that are under way.
type revocations struct {
	count atomic.Int32 // length of groups, so that a request needs no mutex while there are none

	mu     sync.Mutex
	groups map[uint64]*revocation // +checklocks:mu
	reads  int                    // the sum of their reads; +checklocks:mu
}

// revocation takes the kernel's caches of one group from mode old to mode new.
type revocation struct {
	v        *Volume
	lk       *lock.Lock
	old, new format.LockMode
	began    time.Time

	dropping chan struct{} // of capacity 1; full while drop runs

	// The mutex of the revocations guards the rest.
	requests              [format.LockGroup]uint8
	shut, sealing, sealed groupBits
	drops                 int           // tasks that wait for the kernel to drop pages
	reads                 int           // reads of pages that were made to wait
	ended                 bool          // the lock admits no more requests under the old mode
	changed               chan struct{} // closed by wakeLocked; nil if no request waits
}

// beginRevocation makes the requests for the inodes of lk pass [op.admit].
func (v *Volume) beginRevocation(lk *lock.Lock, old, new format.LockMode) *revocation {
	r := &revocation{v: v, lk: lk, old: old, new: new, began: time.Now(), dropping: make(chan struct{}, 1)}
	all := &v.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.groups == nil {
		all.groups = make(map[uint64]*revocation)
	}
	all.groups[r.group()] = r
	all.count.Store(int32(len(all.groups)))
	return r
}

func (r *revocation) group() uint64 { return group(format.Ino(r.lk.Start.First)) }

// end lets the requests that wait ask for the lock again.
func (r *revocation) end() {
	all := &r.v.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.groups, r.group())
	all.count.Store(int32(len(all.groups)))
	all.reads -= r.reads
	r.ended = true
	r.wakeLocked()
	if r.reads > 0 {
		for _, ino := range r.shut.list(r.group()) {
			r.v.waits.wakeIf(ino, func(w *waiter) bool { return w.op == waitPages })
		}
	}
}

func (r *revocation) wakeLocked() {
	if r.changed != nil {
		close(r.changed)
		r.changed = nil
	}
}

// needsOld reports whether the old mode serves a request and the new one does not.
func (r *revocation) needsOld(mode format.LockMode) bool {
	if mode == format.LockWrite {
		return r.old == format.LockWrite
	}
	return r.new == format.LockNull
}

// admit waits until a request may ask for the lock of ino. If the inode is shut, it returns the
// revocation. A read of pages does not wait here: its error says how, see [op.await].
func (o *op) admit(ino format.Ino, mode format.LockMode, use pageUse) (*revocation, error) {
	all := &o.v.revocations
	for all.count.Load() > 0 {
		shut, changed, err := o.tryAdmit(ino, mode, use)
		if changed == nil {
			return shut, err
		}
		select {
		case <-changed:
		case <-o.wait.Done():
			return nil, syscall.EINTR
		}
	}
	return nil, nil
}

// tryAdmit is one attempt of admit. If the request has to wait, it returns what for.
func (o *op) tryAdmit(ino format.Ino, mode format.LockMode, use pageUse) (*revocation, <-chan struct{}, error) {
	all := &o.v.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	r := all.groups[group(ino)]
	if r == nil || !r.needsOld(mode) {
		return nil, nil, nil
	}
	if !r.shut.has(ino) {
		n := &r.requests[ino%format.LockGroup]
		if *n++; *n < maxLateRequests && time.Since(r.began) < maxOpenTime {
			return nil, nil, nil
		}
		r.shut.set(ino)
		return r, nil, nil
	}
	if use == useFill {
		return nil, nil, o.waitForPagesLocked(r, ino)
	}
	if use == useSize || r.sealed.has(ino) && (use != useBackground || r.drops == 0) {
		if r.changed == nil {
			r.changed = make(chan struct{})
		}
		return nil, r.changed, nil
	}
	return r, nil, nil
}

// waitForPagesLocked returns the error that makes a read of pages wait for the end of r. The kernel
// keeps its pages locked, and invalidations leave them out.
func (o *op) waitForPagesLocked(r *revocation, ino format.Ino) error {
	if o.kernel.Readahead {
		return syscall.EAGAIN
	}
	r.reads++
	o.v.revocations.reads++
	w := o.v.waits.add(&waiter{ino: ino, op: waitPages})
	if o.kernel.Defer && o.v.revocations.reads > maxWaitingReads {
		return &Deferred{&o.v.waits, w}
	}
	return &offlineError{w}
}

// entered is called by a request for a shut inode that has got the lock. It reports whether that
// happened under the old mode. The first such request has the inode sealed. The revocation cannot
// do that itself: it waits until no request uses the lock, which may never be.
func (r *revocation) entered(ino format.Ino, mode format.LockMode) bool {
	all := &r.v.revocations
	all.mu.Lock()
	defer all.mu.Unlock()
	if !r.ended && !r.sealing.has(ino) {
		r.sealing.set(ino)
		r.v.locks.Again(r.lk, mode) // writeback is admitted while the lock has a user
		go func() {
			defer r.v.locks.Release(r.lk, mode, 0)
			r.drop([]format.Ino{ino})
		}()
	}
	return !r.ended
}

// drop makes the kernel forget what it may not keep of some inodes under the new mode, and seals
// those that were shut before.
func (r *revocation) drop(inos []format.Ino) {
	r.dropping <- struct{}{}
	defer func() { <-r.dropping }()
	v, all := r.v, &r.v.revocations
	all.mu.Lock()
	shut, sealed := r.shut, r.sealed
	all.mu.Unlock()
	if r.new == format.LockNull {
		for _, ino := range inos {
			if sealed.has(ino) { // a request that waits may have one of its pages locked
				v.kernel.InvalidateInode(ino, false)
			}
		}
	}
	if inos = slices.DeleteFunc(inos, sealed.has); len(inos) == 0 {
		return
	}
	defer r.beginDrop()()
	if r.new == format.LockNull {
		v.dropInodes(inos, r.old)
	} else {
		v.dropWritten(inos)
	}
	if r.old == format.LockWrite {
		v.syncPages(inos)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, ino := range inos {
		if shut.has(ino) {
			r.sealed.set(ino)
		}
	}
}

// beginDrop admits background requests for sealed inodes until end is called. While they wait, the
// kernel may not send the writeback that dropping a page needs.
func (r *revocation) beginDrop() (end func()) {
	all := &r.v.revocations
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

// RangeKernel is a [KernelCache] that can drop a part of a file.
type RangeKernel interface {
	KernelCache
	// InvalidateRange is InvalidateInode for the pages of the bytes [from, to).
	InvalidateRange(ino format.Ino, from, to int64)
}

// dropBuffered drops the pages that a write of n bytes at off has brought to a shut inode. Only a
// page that is written as a whole becomes valid; the kernel may keep another one locked.
func (r *revocation) dropBuffered(ino format.Ino, off int64, n int) {
	from, to := int64(blocksOf(uint64(off)))<<format.SmallShift, (off+int64(n))&^(format.SmallSize-1)
	if k, ok := r.v.kernel.(RangeKernel); ok && from >= 0 && from < to {
		defer r.beginDrop()()
		k.InvalidateRange(ino, from, to)
		r.v.syncPages([]format.Ino{ino})
	}
}
