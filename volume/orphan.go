// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/txn"
)

const (
	// extentsPerStep is how many extents one transaction of a truncation,
	// deletion or preallocation changes.
	extentsPerStep = 8
	// stepsPerLock is how many such transactions follow each other before other mounts may
	// have the lock, some 10 ms, and before a truncation leaves the rest to the background.
	stepsPerLock = 1024
	// maxOrphans bounds each list of [orphanWork], to 8 MiB.
	maxOrphans = 1 << 20
	// deleteBatch is how many inodes the background takes from the queue at once, to
	// work on them in the order of their locks.
	deleteBatch = 1024
	// askAgain is for how long the server's answer counts that an inode is in use. When a
	// mount loses a lock its kernel forgets what it only cached, which takes a moment.
	askAgain = 10 * time.Millisecond
	// deletePause is how long the background lets the queue fill after it has emptied it. Waking a
	// thread for each unlink costs more than the deletion.
	deletePause = 2 * time.Millisecond
)

// errElsewhere says that another mount uses an inode.
var errElsewhere = fmt.Errorf("volume: inode is in use on another mount: %w", syscall.EAGAIN)

// errGone says that an inode was deleted already, and that this is committed.
var errGone = fmt.Errorf("volume: inode is deleted: %w", syscall.ESTALE)

// orphanWork is the queue of inodes that have blocks or items to give back, and what
// is known about their use on other mounts. Inodes that its lists have no room for are not lost:
// scans find their orphan items once this mount's log tree is final.
type orphanWork struct {
	mu    sync.Mutex
	queue []format.Ino       // guarded by mu
	later []format.Ino       // the inodes that postpone has left to the next scan; guarded by mu
	busy  bool               // inodes that were in the queue are being deleted; guarded by mu
	maps  map[uint64]openMap // keyed by lock group; guarded by mu
	wake  chan struct{}      // capacity 1: the queue may have grown
	idle  chan struct{}      // capacity 1: the queue may have become empty

	resched chan struct{} // capacity 1: the delay of the scan was changed
}

// openMap is the server's answer under one grant of a group's lock.
type openMap struct {
	writeSeq uint64
	bits     [16]uint64
	asked    time.Time
	deleting uint64 // last transaction in which this mount deletes inodes of the group; 0: none under this grant
}

func (w *orphanWork) init() {
	w.wake, w.idle = make(chan struct{}, 1), make(chan struct{}, 1)
	w.resched = make(chan struct{}, 1)
	w.maps = make(map[uint64]openMap)
}

// push queues an inode, unless there is no room. It never blocks.
func (w *orphanWork) push(ino format.Ino) (ok bool) {
	w.mu.Lock()
	if ok = len(w.queue) < maxOrphans; ok {
		w.queue = append(w.queue, ino)
	}
	w.mu.Unlock()
	syncs.Wake(w.wake)
	return ok
}

// take moves the oldest inodes of the queue to batch, as many as it has room for.
func (w *orphanWork) take(batch []format.Ino) []format.Ino {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(len(w.queue), cap(batch))
	batch = append(batch[:0], w.queue[:n]...)
	w.queue = w.queue[n:]
	if w.busy = n > 0; !w.busy {
		w.queue = nil
		syncs.Wake(w.idle)
	}
	return batch
}

// done reports whether nothing is queued or being worked on.
func (w *orphanWork) done() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue) == 0 && !w.busy
}

// drain waits until the queue is empty, or its worker has stopped.
func (w *orphanWork) drain(ctx context.Context, stopped <-chan struct{}) error {
	for !w.done() {
		select {
		case <-w.idle:
		case <-stopped:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// maxDeletionWait is how long a call that needs space waits for deletions.
const maxDeletionWait = 30 * time.Second

// awaitDeletions waits until queued deletions are done. It reports whether
// there were any.
func (w *orphanWork) awaitDeletions(c context.Context) (waited bool) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(maxDeletionWait); time.Now().Before(end); waited = true {
		if w.done() {
			return waited
		}
		select {
		case <-tick.C:
		case <-c.Done():
			return false
		}
	}
	return false
}

// unused reports whether no other mount used ino when the server was asked under this grant
// of its group's lock. ok is false if the server must be asked.
func (w *orphanWork) unused(ino format.Ino, writeSeq uint64) (unused, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, ok := w.maps[group(ino)]
	unused = !hasBit(&m.bits, ino)
	return unused, ok && m.writeSeq == writeSeq && (unused || time.Since(m.asked) < askAgain)
}

// hasBit returns the bit of ino in a map of its group.
func hasBit(bits *[16]uint64, ino format.Ino) bool {
	n := ino % format.LockGroup
	return bits[n/64]>>(n%64)&1 != 0
}

// storeMap keeps the open map of a group.
func (w *orphanWork) storeMap(grp uint64, m openMap) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.maps) >= 1024 {
		clear(w.maps)
	}
	m.deleting = w.maps[grp].deleting
	w.maps[grp] = m
}

// mark notes that this mount deletes inodes of a group in transaction seq, or is about to, and
// returns what was noted before.
func (w *orphanWork) mark(grp, seq uint64) (old uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.maps[grp]
	old, m.deleting = m.deleting, seq
	w.maps[grp] = m
	return old
}

// marked returns what mark has noted since the lock of the group was granted.
func (w *orphanWork) marked(grp uint64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.maps[grp].deleting
}

// forgetMap drops what is known of a group whose lock is lost.
func (w *orphanWork) forgetMap(grp uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.maps, grp)
}

// postpone leaves inodes to the next scan, which does not find their orphan items before
// this mount's log tree is final.
func (w *orphanWork) postpone(inos ...format.Ino) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.later = append(w.later, inos[:min(len(inos), maxOrphans-len(w.later))]...)
}

// postponed takes the inodes that postpone left, ascending.
func (w *orphanWork) postponed() (inos []format.Ino) {
	w.mu.Lock()
	inos, w.later = w.later, nil
	w.mu.Unlock()
	slices.Sort(inos)
	return slices.Compact(inos)
}

// deleteLoop works on the queue until ctx is done.
func (v *Volume) deleteLoop(ctx context.Context) {
	c := &Caller{Cancel: ctx.Done()}
	batch := make([]format.Ino, 0, deleteBatch)
	for {
		worked := len(batch) > 0
		v.work.Enter(ctx.Done())
		if batch = v.orphans.take(batch); len(batch) > 0 && ctx.Err() == nil {
			v.deleteBatch(c, batch)
		}
		v.work.Leave()
		switch {
		case ctx.Err() != nil && len(batch) == 0:
			return
		case len(batch) > 0:
		case worked:
			time.Sleep(deletePause)
		default:
			select {
			case <-v.orphans.wake:
			case <-ctx.Done():
			}
		}
	}
}

// deleteBatch deletes inodes, in their order, so that each lock is needed once. It tries those
// again that other mounts use, because their kernels may be about to forget them.
func (v *Volume) deleteBatch(c *Caller, inos []format.Ino) {
	if v.readOnly {
		return
	}
	slices.Sort(inos)
	inos = v.deleteAll(c, slices.Compact(inos))
	if len(inos) == 0 {
		return
	}
	select {
	case <-time.After(askAgain):
		v.orphans.postpone(v.deleteAll(c, inos)...)
	case <-c.Done():
	}
}

// deleteAll returns the inodes, in the memory of inos, that are to be tried again.
func (v *Volume) deleteAll(c *Caller, inos []format.Ino) []format.Ino {
	var fail error
	left := inos[:0]
	for run := range groups(inos) {
		v.deleteGroup(c, run, func(ino format.Ino, err error) {
			switch err {
			case nil, errGone, syscall.EAGAIN, syscall.EINTR:
				return
			case errElsewhere:
			default:
				fail = cmp.Or(fail, fmt.Errorf("inode %d: %w", ino, err))
			}
			left = append(left, ino)
		})
	}
	if fail != nil {
		v.log.Warn("volume: delete inodes; the orphan scan will try again; if it repeats, "+
			"unmount everywhere and run scoutfs check", "inodes", len(left), "error", fail)
	}
	return left
}

// groups yields the parts of inos whose inodes have one lock.
func groups(inos []format.Ino) iter.Seq[[]format.Ino] {
	return func(yield func([]format.Ino) bool) {
		for i, first := 0, 0; i < len(inos); i++ {
			if i+1 == len(inos) || group(inos[i]) != group(inos[i+1]) {
				if !yield(inos[first : i+1]) {
					return
				}
				first = i + 1
			}
		}
	}
}

// deleteGroup deletes those of inos that have no link and that no mount uses, and finishes
// truncations of the rest. They share one lock. Any mount can continue after each transaction, so
// the lock is released after stepsPerLock of them, and an inode that
// needs more goes back to the queue.
//
// It tells done of each inode how that went: EAGAIN if it is in use here or has a link,
// errElsewhere if another mount uses it, errGone or nil if it was deleted already.
// See doc/reference/semantics.md#deletion.
func (v *Volume) deleteGroup(c *Caller, inos []format.Ino, done func(ino format.Ino, err error)) {
	o := v.start(c)
	defer o.end()
	steps := 0
	for _, ino := range inos {
		done(ino, o.tryDelete(ino, &steps))
	}
}

// tryDelete is deleteGroup for one inode. steps counts transactions.
func (o *op) tryDelete(ino format.Ino, steps *int) error {
	claimed := o.v.refs.Claim(ino)
	if claimed {
		defer func() {
			if o.v.refs.Unclaim(ino) {
				o.v.orphans.push(ino)
			}
		}()
	}
	for n := 0; n < stepsPerLock || !o.v.orphans.push(ino); n++ {
		if o.wait.Err() != nil {
			return syscall.EINTR // each step leaves an inode that any mount can go on with
		}
		s, err := o.keepLock(ino, *steps%stepsPerLock != 0)
		if err != nil {
			return err
		}
		*steps++
		if done, err := o.deleteStep(s, claimed); done || err != nil {
			return err
		}
	}
	return nil
}

// keepLock makes ino the inode that the operation changes. Its group's lock is the one that the
// operation has, if any; without keep it is released first, so that other mounts can get it.
func (o *op) keepLock(ino format.Ino, keep bool) (*inodeEdit, error) {
	if !keep || o.nlocks == 0 {
		o.unlock()
		return o.lockInode(ino)
	}
	o.ninodes = 0
	s := &o.inodes[o.addInode(ino)]
	s.lk = o.locks[0].lk
	return s, nil
}

// deleteStep does what is next for an inode, in one transaction: it removes some extents that a
// truncation has left; or of a dead inode an xattr, some extents, or the rest.
func (o *op) deleteStep(s *inodeEdit, claimed bool) (done bool, err error) {
	if err := o.readInode(s.lk, s.ino, &s.in); err != nil {
		return err == syscall.ESTALE, o.whenGone(s, err)
	}
	switch {
	case s.in.Nlink > 0 && s.in.Flags&format.InodeTruncate != 0:
		done, err := o.truncateStep(s)
		if done {
			o.v.rules.DropAttributes(s.ino)
		}
		return done, err
	case s.in.Nlink > 0 || !claimed:
		return false, syscall.EAGAIN
	}
	if err := o.checkUnused(s); err != nil {
		return false, err
	}
	if found, err := o.deleteXattr(s); found || err != nil {
		return false, err
	}
	return o.deleteRest(s)
}

// whenGone is the result of deleteStep when reading the inode of s failed.
func (o *op) whenGone(s *inodeEdit, err error) error {
	switch {
	case err != syscall.ESTALE:
		return err
	case s.lk.LastDirty() < o.v.engine.Seq():
		return errGone
	}
	return nil
}

// checkUnused asks which inodes other mounts use. errElsewhere if ino is one of them, EAGAIN
// if this mount uses it. The caller holds W on the group, so no other mount can begin to use it,
// and the server's answer is good for the grant.
func (o *op) checkUnused(s *inodeEdit) error {
	if o.v.refs.Used(s.ino) {
		return syscall.EAGAIN
	}
	w, grp := &o.v.orphans, group(s.ino)
	m := openMap{writeSeq: s.lk.WriteSeq()}
	unused, known := w.unused(s.ino, m.writeSeq)
	switch {
	case known && unused:
		return nil
	case known:
		return errElsewhere
	}
	old := w.mark(grp, o.v.engine.Seq()) // marked now, because other mounts may ask this one meanwhile
	var err error
	if m.bits, err = o.v.service.OpenInoMap(&o.wait, grp); err != nil {
		return o.lockError(err)
	}
	m.asked = time.Now()
	w.storeMap(grp, m)
	if hasBit(&m.bits, s.ino) {
		w.mark(grp, old)
		return errElsewhere
	}
	return nil
}

// changeDead runs fn in a transaction that changes items of a dead inode, unless a
// reference to it has come up again. It does not need index locks.
func (o *op) changeDead(s *inodeEdit, fn func() error) error {
	for {
		err := o.changeItems(txn.Freeing, func() error {
			if o.v.refs.Used(s.ino) || s.in.Nlink > 0 {
				return syscall.EAGAIN
			}
			return fn()
		})
		if !o.full(nil, 1, err) {
			return err
		}
		if o.wait.Err() != nil {
			return syscall.EINTR
		}
	}
}

// deleteRest frees blocks of some extents of a dead inode and stores its block counts,
// without moving it in the indexes. If no extent is left it removes the inode with its index
// items, the parts of a symbolic link and the orphan item, all in the same transaction.
func (o *op) deleteRest(s *inodeEdit) (done bool, err error) {
	n := o.nlocks
	defer o.releaseFrom(n)
	orphans, err := o.acquire(lock.Orphans(), format.LockWriteOnly)
	if err != nil {
		return false, err
	}
	meta, err := o.acquire(lock.Index(format.TypeMetaSeq, s.in.MetaSeq), format.LockWriteOnly)
	if err != nil {
		return false, err
	}
	var data *lock.Lock
	if isReg(&s.in) {
		if data, err = o.acquire(lock.Index(format.TypeDataSeq, s.in.DataSeq), format.LockWriteOnly); err != nil {
			return false, err
		}
	}
	err = o.changeDead(s, func() error {
		if isReg(&s.in) {
			next, err := o.removeExtents(s, 0, endOfBlocks)
			if err != nil {
				return err
			}
			if next < endOfBlocks {
				return o.updateCounts(s)
			}
		}
		done = true
		return o.deleteInode(s, orphans, meta, data)
	})
	if done = done && err == nil; done {
		o.v.orphans.mark(group(s.ino), o.dirty)
		o.v.m.InodeDeleted.Add(1)
	}
	return done, err
}

// updateCounts stores the block counts of a dead inode.
func (o *op) updateCounts(s *inodeEdit) error {
	key := format.KeyInode(s.ino)
	return o.tx.Update(s.lk, &key, format.Bytes(&s.in)[:format.InodeSize(o.v.vers)])
}

// deleteInode removes the items of an inode in the open transaction. data is nil for what is no
// regular file.
func (o *op) deleteInode(s *inodeEdit, orphans, meta, data *lock.Lock) error {
	key := format.KeyMetaSeq(s.in.MetaSeq, s.ino)
	if err := o.tx.DeleteForce(meta, &key, s.lk); err != nil {
		return err
	}
	if data != nil {
		key = format.KeyDataSeq(s.in.DataSeq, s.ino)
		if err := o.tx.DeleteForce(data, &key, s.lk); err != nil {
			return err
		}
	}
	if err := o.deleteSymlink(s); err != nil {
		return err
	}
	key = format.KeyOrphan(s.ino)
	if err := o.tx.DeleteForce(orphans, &key, s.lk); err != nil {
		return err
	}
	key = format.KeyInode(s.ino)
	if err := o.tx.Delete(s.lk, &key); err != nil {
		return err
	}
	o.tx.AddInodes(-1)
	return nil
}

// deleteSymlink removes the parts of a target. Missing ones are fine.
func (o *op) deleteSymlink(s *inodeEdit) error {
	if s.in.Mode&modeType != modeLnk {
		return nil
	}
	size := min(s.in.Size, format.MaxSymlink)
	for part := uint64(0); part*format.MaxValue < size; part++ {
		key := format.KeySymlink(s.ino, part)
		if err := o.tx.Delete(s.lk, &key); err != nil && !notFound(err) {
			return err
		}
	}
	return nil
}
