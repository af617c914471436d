// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"slices"
	"sync"
	"sync/atomic"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/volume"
)

// A read ends at the size that the kernel knows. The kernel learns a greater size from the GETATTR
// that it sends when a program reads beyond the end, and a smaller one from a READ that ends early.
// It ignores both if the inode was invalidated after it sent the request. So the cluster lock of
// such a reply stays in use until the kernel has the reply: a revocation, which invalidates, comes
// later.

// sizeReply is a reply that tells the kernel the size of a file, or unlocks pages that a WRITE may
// have to drop. It implements [fuseconn.Replied].
type sizeReply struct {
	f      *Files
	c      *volume.Caller
	unique uint64
	read   *transfer // a READ that the rules follow until its reply, or nil
}

// sizeReplies are the replies that the kernel does not have yet.
type sizeReplies struct {
	n    atomic.Int32 // length of list
	mu   sync.Mutex
	list []*sizeReply // guarded by mu
}

func (r *sizeReplies) add(s *sizeReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = append(r.list, s)
	r.n.Store(int32(len(r.list)))
}

// take removes and returns the reply to a request, or returns nil.
func (r *sizeReplies) take(unique uint64) *sizeReply {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.list, func(s *sizeReply) bool { return s.unique == unique })
	if i < 0 {
		return nil
	}
	s, last := r.list[i], len(r.list)-1
	r.list[i], r.list[last] = r.list[last], nil
	r.list = r.list[:last]
	r.n.Store(int32(last))
	return s
}

// Follow is the method of [fuseconn.Follower].
func (f *Files) Follow(unique uint64) fuseconn.Replied {
	if f.sizes.n.Load() == 0 {
		return nil
	}
	if s := f.sizes.take(unique); s != nil {
		return s
	}
	return nil
}

// Replied implements [fuseconn.Replied].
func (s *sizeReply) Replied() {
	if s.read != nil {
		s.read.Replied()
		s.read.free()
	}
	s.f.vol.Answered(s.c)
	*s = sizeReply{}
	sizeReplyPool.Put(s)
}

var sizeReplyPool = sync.Pool{New: func() any { return new(sizeReply) }}

// follow keeps the cluster lock of c, if it has one, and read, if that is not nil, until the
// kernel has the reply to a request.
func (f *Files) follow(unique uint64, c *volume.Caller, read *transfer) {
	if c.Kept() || read != nil {
		s := sizeReplyPool.Get().(*sizeReply)
		*s = sizeReply{f: f, c: c, unique: unique, read: read}
		f.sizes.add(s)
	}
}
