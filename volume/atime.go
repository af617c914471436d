// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"sync"
	"sync/atomic"

	"scoutfs/format"
	"scoutfs/lock"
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
	maxAtimes   = 1 << 18 / atimeShards // of a shard
	day         = 24 * 60 * 60          // seconds
)

// atimes are times of last access that the inodes' items do not have yet: a read is no reason to write.
// The next change of an inode stores its time. Until then only this mount shows it. There are at most
// 2^18; further ones replace any others.
type atimes struct {
	now    atomic.Int64 // seconds, as of the last timestamp: the clock would be the greater part of a check
	n      atomic.Int64 // of all shards
	shards [atimeShards]atimeShard
}

type atimeShard struct {
	mu sync.Mutex
	m  map[format.Ino]atime // +checklocks:mu
}

// atime is the time of last access of an inode whose item has another one. It is void when that has changed.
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

func (a *atimes) set(ino format.Ino, e atime) {
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.m == nil {
		s.m = make(map[format.Ino]atime)
	}
	had := len(s.m)
	s.m[ino] = e
	if len(s.m) > maxAtimes {
		for other := range s.m {
			if other != ino {
				delete(s.m, other)
				break
			}
		}
	}
	a.n.Add(int64(len(s.m) - had))
}

// forget makes the item's time count again.
func (a *atimes) forget(ino format.Ino) {
	if a.n.Load() == 0 {
		return
	}
	s := a.shard(ino)
	s.mu.Lock()
	defer s.mu.Unlock()
	had := len(s.m)
	delete(s.m, ino)
	a.n.Add(int64(len(s.m) - had))
}

// compareTimes orders points in time.
func compareTimes(a, b format.Timespec) int {
	return cmp.Or(cmp.Compare(int64(a.Sec), int64(b.Sec)), cmp.Compare(a.Nsec, b.Nsec))
}

// accessed notes that the caller has read from an inode, and reports whether that moved its time of
// last access. in is the inode's item.
func (v *Volume) accessed(c *Caller, ino format.Ino, in *format.Inode) (moved bool) {
	if c.Atime == AtimeNever {
		return false
	}
	isDue := func(at format.Timespec) bool {
		return c.Atime == AtimeAlways || compareTimes(at, in.Mtime) <= 0 || compareTimes(at, in.Ctime) <= 0 ||
			v.atimes.now.Load()-int64(at.Sec) >= day
	}
	if !isDue(in.Atime) || !isDue(v.atimes.get(ino, in.Atime)) {
		return false
	}
	v.atimes.set(ino, atime{at: v.timestamp(), item: in.Atime})
	return true
}

// ReadCached notes that a program has read a file, as the caller's AtimeRule says, although no request
// has told of it: the kernel had the data. It neither waits nor reads a device: where the inode is not
// in memory it does nothing. It reports whether the time of last access has moved, which the
// kernel does not know.
func (v *Volume) ReadCached(c *Caller, ino format.Ino) (moved bool) {
	if c.Atime == AtimeNever {
		return false
	}
	lk, err := v.locks.TryAcquire(lock.InodeGroup(ino), format.LockRead)
	if err != nil {
		return false
	}
	defer v.locks.Release(lk, format.LockRead, 0)
	key := format.KeyInode(ino)
	var in format.Inode
	val := format.Bytes(&in)
	n, ok := v.engine.Cached(lk, &key, val)
	if !ok || n < format.InodeSizeV1 || !isReg(&in) {
		return false
	}
	return v.accessed(c, ino, &in)
}
