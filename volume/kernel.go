// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"sync"

	"scoutfs/format"
	"scoutfs/lock"
)

// writers counts the handles through which this mount's kernel may write to an
// inode. A mapping keeps its handle.
//
// Stores to a mapped page are seen here only when the kernel writes the page
// back. So this must hold: while an inode has a writable handle, the kernel has
// pages of it only while this mount holds the lock of its group for writing.
//
//   - Reads of its pages take W.
//   - The first handle is opened under W.
//   - Before W is reduced or taken, the pages are dropped, and dirty ones are
//     written, under W.
//
// It follows that there are no pages to drop when R is taken, and none must be
// tried: the kernel keeps a page locked while a read of it, or a write of a part of it, waits
// for the upgrade from R, and dropping that page would wait for the request.
type writers struct {
	shards [writerShards]writerShard
}

const writerShards = 64

type writerShard struct {
	mu sync.Mutex
	n  map[format.Ino]int // handles; +checklocks:mu
}

func (w *writers) shard(ino format.Ino) *writerShard {
	return &w.shards[uint64(ino)*0x9e3779b97f4a7c15>>58]
}

// add counts one more handle, or one less.
func (s *writerShard) add(ino format.Ino, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addLocked(ino, n)
}

func (s *writerShard) addLocked(ino format.Ino, n int) {
	if s.n == nil {
		s.n = make(map[format.Ino]int)
	}
	n += s.n[ino]
	if n > 0 {
		s.n[ino] = n
	} else {
		delete(s.n, ino)
	}
}

// another counts one more handle if there is one already.
func (s *writerShard) another(ino format.Ino) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.n[ino] == 0 {
		return false
	}
	s.addLocked(ino, 1)
	return true
}

func (s *writerShard) has(ino format.Ino) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.n[ino] > 0
}

// OpenForWriting must be called before the kernel gets a handle that it can write
// to ino through, and CloseWritable after that has gone. fresh says that the
// inode was just created, so that the kernel has no pages of it. It waits for the lock rather than for the
// pages: reads that have them locked may need the lock themselves.
func (v *Volume) OpenForWriting(c *Caller, ino format.Ino, fresh bool) error {
	s := v.writers.shard(ino)
	if v.kernel == nil || fresh {
		s.add(ino, 1)
		return nil
	}
	if s.another(ino) {
		return nil
	}
	o := v.start(c)
	defer o.end()
	if _, err := o.acquireInode(ino, format.LockWrite); err != nil {
		return err
	}
	s.add(ino, 1)
	return nil
}

// OpenToWrite is OpenForWriting for a caller that nothing interrupts.
//
// Deprecated: use OpenForWriting, which can fail.
func (v *Volume) OpenToWrite(ino format.Ino, fresh bool) {
	if v.OpenForWriting(&Caller{}, ino, fresh) != nil { // the mount ends
		v.writers.shard(ino).add(ino, 1)
	}
}

// CloseWritable undoes [Volume.OpenForWriting].
func (v *Volume) CloseWritable(ino format.Ino) { v.writers.shard(ino).add(ino, -1) }

// acquireToRead locks the group of ino for a read of the file's data, or of the size that the
// kernel goes by. A read that needs W counts as a writable handle until it has the lock. Otherwise
// the last handle could be closed meanwhile, and a revocation of R would wait for the page of the
// read, while the server grants W only after that revocation.
func (o *op) acquireToRead(ino format.Ino, use pageUse) (*lock.Lock, error) {
	if o.kernel.Pages {
		use = useFill
	} else if o.kernel.SizeReply {
		use = useSize
	}
	s := o.v.writers.shard(ino)
	if (o.kernel.Pages || o.kernel.SizeReply) && s.another(ino) {
		defer s.add(ino, -1)
		return o.acquirePage(ino, format.LockWrite, use)
	}
	return o.acquirePage(ino, format.LockRead, use)
}

// keep leaves the last lock of the operation to the caller if it asked for it: see [KernelRequest.SizeReply].
func (o *op) keep() {
	if o.kernel.SizeReply && o.nlocks > 0 {
		o.nlocks--
		o.c.kept, o.locks[o.nlocks] = o.locks[o.nlocks], held{}
	}
}

// Kept reports whether a lock is in use until [Volume.Answered].
func (c *Caller) Kept() bool { return c.kept.lk != nil }

// Answered releases the lock of a call with [KernelRequest.SizeReply]: the kernel has the reply.
func (v *Volume) Answered(c *Caller) {
	if c.Kept() {
		v.release(&c.kept, 0)
	}
}

// revokeKernel drops what the kernel has cached of a group of inodes and may not
// keep under the new mode. It repeats this for what the kernel was sent meanwhile, until there is
// nothing new, which [revocation] sees to. Then it admits no more requests for pages.
func (v *Volume) revokeKernel(lk *lock.Lock, old, new format.LockMode) {
	if v.kernel == nil {
		for len(v.locks.CloseAdmission(lk)) > 0 {
		}
		return
	}
	if k, ok := v.kernel.(PausingKernel); ok {
		defer k.BeginRevocation()()
	}
	grp := group(format.Ino(lk.Start.First))
	defer v.space.needPages(inodesOfGroup(grp))()
	if new == format.LockNull && v.refs.hasDirs(grp) {
		v.dropNames(grp)
	}
	all := v.refs.list(grp)
	if grp == group(format.RootIno) {
		all = append(all, format.RootIno) // which the kernel has without a reference
	}
	r := v.beginRevocation(lk, old, new)
	r.drop(slices.Clone(v.refs.cached(all)))
	for late := v.locks.CloseAdmission(lk); len(late) > 0; late = v.locks.CloseAdmission(lk) {
		slices.Sort(late)
		r.drop(slices.Compact(late))
	}
	r.end()
	if new == format.LockNull && len(all) > 0 {
		v.kernel.Prune(all)
	}
}

// SyncingKernel is a [KernelCache] that may have dropped pages which are still on their way to the file system.
type SyncingKernel interface {
	KernelCache
	// SyncPages waits until dropped pages of the inodes, which have writable handles, are written.
	SyncPages(inos []format.Ino)
}

// syncPages waits for what programs have stored through mappings.
func (v *Volume) syncPages(inos []format.Ino) {
	k, ok := v.kernel.(SyncingKernel)
	if !ok {
		return
	}
	var open []format.Ino
	for _, ino := range inos {
		if v.writers.shard(ino).has(ino) {
			open = append(open, ino)
		}
	}
	if len(open) > 0 {
		k.SyncPages(open)
	}
}

// dropWritten drops pages that programs may store to.
func (v *Volume) dropWritten(inos []format.Ino) {
	for _, ino := range inos {
		if v.writers.shard(ino).has(ino) {
			v.kernel.InvalidateInode(ino, true)
		}
	}
}

// dropInodes drops attributes and pages that were cached under mode old.
func (v *Volume) dropInodes(inos []format.Ino, old format.LockMode) {
	v.m.revokedInodes.Add(int64(len(inos)))
	var unknown []format.Ino
	for _, ino := range inos {
		if !v.dropInode(ino, old) {
			unknown = append(unknown, ino)
		}
	}
	if len(unknown) > 0 {
		v.dropLate(unknown, old)
	}
}

// dropInode is dropInodes for one that the kernel may know.
func (v *Volume) dropInode(ino format.Ino, old format.LockMode) (known bool) {
	if old != format.LockRead {
		return v.kernel.InvalidateInode(ino, true)
	}
	return v.kernel.InvalidateInode(ino, !v.writers.shard(ino).has(ino))
}

// attrsChanged makes the kernel ask for the attributes of ino again, after a change that it does not know of.
func (v *Volume) attrsChanged(ino format.Ino) {
	if v.kernel != nil {
		v.kernel.InvalidateInode(ino, false)
	}
}
