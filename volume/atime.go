// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"sync"
	"sync/atomic"

	"scoutfs/base/syncs"
	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/volume/coherence"
)

// AtimeRule says when a read moves the time of last access.
type AtimeRule uint8

const (
	// AtimeNever leaves it alone.
	AtimeNever AtimeRule = iota
	// AtimeRelative moves it if it is not newer than the last change, or a day old.
	AtimeRelative
	// AtimeAlways moves it with every read.
	AtimeAlways
)

const (
	atimeShards = 64
	maxAtimes   = 1 << 18 / atimeShards // the limit for one shard
	day         = 24 * 60 * 60          // seconds
)

// atimes are times of last access that the inodes' items do not have yet: a read does not wait for
// a write. The next change of an inode stores its time, and so does a batch if the time is pending
// (atimestore.go). Until then only this mount shows it. There are at most 2^18; further ones
// replace others.
type atimes struct {
	now     atomic.Int64  // seconds, as of the last timestamp: the clock would be the greater part of a check
	n       atomic.Int64  // the number of times in all shards
	pending atomic.Int64  // the number of pending times in all shards
	many    chan struct{} // signals that pending has reached a multiple of atimeBatch; capacity 1
	shards  [atimeShards]atimeShard
}

type atimeShard struct {
	mu      sync.Mutex
	m       map[format.Ino]atime    // guarded by mu
	pending map[format.Ino]struct{} // the inodes in m whose times a batch has to store; guarded by mu
}

// atime is the time of last access of an inode whose item has another one. It is void when that has
// changed.
type atime struct{ at, item format.Timespec }

func (a *atimes) shard(ino format.Ino) *atimeShard {
	return &a.shards[uint64(ino)*0x9e3779b97f4a7c15>>58]
}

// get returns the time of last access of ino, whose item has the given one.
func (a *atimes) get(ino format.Ino, item format.Timespec) format.Timespec {
	if a.n.Load() == 0 {
		return item
	}
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if e, ok := s.m[ino]; ok && e.item == item {
		return e.at
	}
	return item
}

// set notes a read. isFile is false if ino is known to be no regular file.
func (a *atimes) set(ino format.Ino, e atime, isFile bool) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.m == nil {
		s.m, s.pending = make(map[format.Ino]atime), make(map[format.Ino]struct{})
	}
	if _, ok := s.m[ino]; !ok {
		if len(s.m) >= maxAtimes {
			a.evictLocked(s)
		}
		a.n.Add(1)
	}
	s.m[ino] = e
	a.setPendingLocked(s, ino, isFile && e.isWorthStoring())
}

// evictTries is how many entries evictLocked examines at most.
const evictTries = 32

// evictLocked removes an entry, if possible one that is not pending.
func (a *atimes) evictLocked(s *atimeShard) {
	tries := 0
	for ino := range s.m {
		tries++
		if _, pending := s.pending[ino]; !pending || tries == evictTries {
			a.removeLocked(s, ino)
			return
		}
	}
}

func (a *atimes) removeLocked(s *atimeShard, ino format.Ino) {
	had := len(s.m)
	delete(s.m, ino)
	a.n.Add(int64(len(s.m) - had))
	a.setPendingLocked(s, ino, false)
}

func (a *atimes) setPendingLocked(s *atimeShard, ino format.Ino, pending bool) {
	switch _, was := s.pending[ino]; {
	case pending && !was:
		s.pending[ino] = struct{}{}
		if a.pending.Add(1)%atimeBatch == 0 {
			syncs.Wake(a.many)
		}
	case was && !pending:
		delete(s.pending, ino)
		a.pending.Add(-1)
	}
}

// forget makes the item's time count again.
func (a *atimes) forget(ino format.Ino) {
	if a.n.Load() == 0 {
		return
	}
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	a.removeLocked(s, ino)
}

// compareTimes orders points in time.
func compareTimes(a, b format.Timespec) int {
	return cmp.Or(cmp.Compare(int64(a.Sec), int64(b.Sec)), cmp.Compare(a.Nsec, b.Nsec))
}

// accessed notes that the caller has read from an inode, and reports whether that moved its time of
// last access. in is the inode's item.
func (v *Volume) accessed(c *Caller, ino format.Ino, in *format.Inode) (moved bool) {
	if moved = v.isAtimeDue(c, ino, in); moved {
		v.atimes.set(ino, atime{at: v.timestamp(), item: in.Atime}, isReg(in))
		access := coherence.AccessOf(in)
		v.rules.Changed(coherence.Change{
			Ino: ino, Thread: c.PID, Old: access, New: access, Regular: isReg(in), Read: true,
		})
	}
	return moved
}

func (v *Volume) isAtimeDue(c *Caller, ino format.Ino, in *format.Inode) bool {
	if c.Atime == AtimeNever {
		return false
	}
	isDue := func(at format.Timespec) bool {
		return c.Atime == AtimeAlways || compareTimes(at, in.Mtime) <= 0 || compareTimes(at, in.Ctime) <= 0 ||
			v.atimes.now.Load()-int64(at.Sec) >= day
	}
	return isDue(in.Atime) && isDue(v.atimes.get(ino, in.Atime))
}

// ReadCached notes that a program has read a file, as the caller's AtimeRule says, although no
// request has told of it: the kernel had the data. It neither waits nor reads a device: where the
// inode is not in memory it does nothing. It reports whether the time of last access has moved,
// which the kernel does not know.
func (v *Volume) ReadCached(c *Caller, ino format.Ino) (moved bool) {
	if c.Atime == AtimeNever {
		return false
	}
	in, due, _ := v.Peek(c, ino)
	return due && isReg(&in) && v.accessed(c, ino, &in)
}

// Peek returns the item of an inode if the mount has it in memory under its lock. It never waits.
// atimeDue says that a read by the caller would move the time of last access.
func (v *Volume) Peek(c *Caller, ino format.Ino) (in format.Inode, atimeDue, ok bool) {
	lk, err := v.locks.TryAcquire(lock.InodeGroup(ino), format.LockRead)
	if err != nil {
		return in, false, false
	}
	defer v.locks.Release(lk, format.LockRead, 0)
	key := format.KeyInode(ino)
	n, ok := v.engine.Cached(lk, &key, format.Bytes(&in))
	ok = ok && n >= format.InodeSizeV1
	return in, ok && v.isAtimeDue(c, ino, &in), ok
}
