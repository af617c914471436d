// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// writers counts the handles through which this mount's kernel may write to an
// inode. A mapping keeps its handle.
//
// Stores to a mapped page are seen here only when the kernel writes the page
// back. So this must hold: while an inode has a writable handle, the kernel has
// pages of it only while this mount holds the lock of its group for writing.
//
//   - Reads of its pages take W.
//   - The first handle is opened under W, unless it has created the file.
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
	mu       sync.Mutex
	n        map[format.Ino]int     // handles; guarded by mu
	mappable map[format.Ino]mapping // see mappable.go; guarded by mu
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
		delete(s.mappable, ino)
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

// OpenForWriting must be called before the kernel gets a handle through which it can write to ino.
// fresh says that the inode was just created, so that the kernel has no pages of it. The call waits
// for the lock rather than for the pages: reads that have them locked may need the lock themselves.
func (c *Call) OpenForWriting(ino format.Ino, fresh bool) error {
	r := c.Rules
	s := r.writers.shard(ino)
	if r.kernel == nil || fresh {
		s.add(ino, 1)
		return nil
	}
	if s.another(ino) {
		return nil
	}
	lk, err := r.locks.Acquire(c.Context, lock.InodeGroup(ino), format.LockWrite)
	if err != nil {
		return err
	}
	defer r.locks.Release(lk, format.LockWrite, 0)
	r.Refs.MarkCached(ino)
	s.add(ino, 1)
	if r.Refs.mayHaveWrongSize(ino) {
		r.kernel.DoubtEnd(ino, 0)
	}
	return nil
}

// CloseWritable undoes [Call.OpenForWriting].
func (r *Rules) CloseWritable(ino format.Ino) { r.writers.shard(ino).add(ino, -1) }

// IsWritable reports whether an inode has a writable handle.
func (r *Rules) IsWritable(ino format.Ino) bool { return r.writers.shard(ino).has(ino) }

// AcquireToRead is [Call.Acquire] for a read of a file's data, or of the size that the kernel goes
// by. It returns the mode that it has chosen. A read that needs W counts as a writable handle until
// it has the lock. Otherwise the last handle could be closed meanwhile, and a revocation of R would
// wait for the page of the read, while the server grants W only after that revocation.
func (c *Call) AcquireToRead(ino format.Ino, use Use) (*lock.Lock, format.LockMode, error) {
	if c.Pages {
		use = useFill
	} else if c.SizeReply || c.mustLower {
		use = useSize
	}
	c.mustLower = false
	mode := format.LockRead
	s := c.Rules.writers.shard(ino)
	if (use == useFill || use == useSize) && s.another(ino) {
		defer s.add(ino, -1)
		mode = format.LockWrite
	}
	lk, err := c.Acquire(ino, mode, use)
	return lk, mode, err
}

// AcquireToWrite is [Call.Acquire] for a write of a file's data.
func (c *Call) AcquireToWrite(ino format.Ino) (*lock.Lock, error) {
	if c.Pages {
		c.Rules.Refs.withKept(ino, func(k *keptGroup, _ int32) { k.stored.Set(ino) })
	}
	if c.Buffered {
		return c.Acquire(ino, format.LockWrite, useBuffered)
	}
	return c.Acquire(ino, format.LockWrite, UseBackground)
}

// WriteMapped makes the kernel hand over what applications have stored through mappings of the
// inodes. The only way to wait for dirty pages is to drop them.
func (r *Rules) WriteMapped(inos []format.Ino) {
	r.dropWritten(inos)
	r.syncPages(inos)
}

// AwaitMapped is [Rules.WriteMapped] for pages whose writeback the kernel has begun. They stay.
func (r *Rules) AwaitMapped(inos []format.Ino) { r.syncPages(inos) }

// syncPages waits for what applications have stored through mappings.
func (r *Rules) syncPages(inos []format.Ino) {
	var open []format.Ino
	for _, ino := range inos {
		if r.IsWritable(ino) {
			open = append(open, ino)
		}
	}
	if len(open) > 0 {
		r.kernel.SyncPages(open)
	}
}

// dropWritten drops pages that applications may store to.
func (r *Rules) dropWritten(inos []format.Ino) {
	for _, ino := range inos {
		if r.IsWritable(ino) {
			r.dropPages(ino)
		}
	}
}

// dropInodes drops attributes and pages that were cached under mode old, except for the pages
// that closed files keep.
func (r *Rules) dropInodes(lk *lock.Lock, inos []format.Ino, old format.LockMode) {
	r.volume.CountRevoked(len(inos))
	r.dropKnown(inos, func(ino format.Ino) bool {
		switch isWritable := r.IsWritable(ino); {
		case isWritable && old == format.LockRead, !isWritable && r.keepPages(lk, ino):
			return r.dropAttributes(ino)
		}
		return r.dropPages(ino)
	})
}

// dropPages drops the attributes and all pages of an inode.
func (r *Rules) dropPages(ino format.Ino) (known bool) {
	r.Refs.takeTail(ino)
	return r.kernel.InvalidateInode(ino, true)
}
