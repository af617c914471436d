// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"context"
	"sync"
	"time"

	"scoutfs/format"
)

// An invalidation does not find an inode that the kernel is about to learn from a reply. So a
// revocation waits for that reply, and a call that has taken a reference for its reply must not
// wait for a revocation.

// lateTime bounds the wait of a revocation for a kernel to take note of replies.
const lateTime = time.Second

// lateReplies tells calls that a revocation waits for a reply.
type lateReplies struct {
	mu      sync.Mutex
	waiting int                // revocations; +checklocks:mu
	ctx     context.Context    // done while one waits; nil until it is needed; +checklocks:mu
	cancel  context.CancelFunc // +checklocks:mu
}

// add counts revocations that wait.
func (l *lateReplies) add(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx != nil {
		l.cancel()
		l.ctx = nil
	}
	l.waiting += n
}

// ReplyAwaited returns a context that is done as soon as a revocation waits for a reply.
func (r *Rules) ReplyAwaited() context.Context {
	l := &r.late
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx == nil {
		l.ctx, l.cancel = context.WithCancel(context.Background())
	}
	if l.waiting > 0 {
		l.cancel()
	}
	return l.ctx
}

// dropLate drops inodes that the kernel refers to but does not know: it is reading the reply that
// brings an inode, with attributes of the old mode, or it has forgotten it and the message is on
// its way.
func (r *Rules) dropLate(inos []format.Ino, old format.LockMode) {
	r.late.add(1)
	defer r.late.add(-1)
	end := time.Now().Add(lateTime)
	for _, ino := range inos {
		for pause := 20 * time.Microsecond; r.Refs.Used(ino) && !r.dropInode(ino, old); pause *= 2 {
			if time.Now().After(end) {
				r.log.Warn("volume: the kernel has references to an inode that it does not know: report this as a bug",
					"ino", uint64(ino))
				break
			}
			r.tasks.Wait(pause, nil, nil)
		}
	}
}
