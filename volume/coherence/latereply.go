// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"context"
	"slices"
	"sync"
	"time"

	"scoutfs/format"
)

// An invalidation does not find an inode that the kernel is about to learn from a reply. So a
// revocation waits for that reply, and a call that has taken a reference for its reply must not
// wait for a revocation. Neither may a LOOKUP: the thread that reads a list waits for each LOOKUP
// of one of its names.

// pauseShare divides the time since a revocation into the pause between its late attempts.
const pauseShare = 100

// lateReplies tells calls that a revocation waits for a reply.
type lateReplies struct {
	mu      sync.Mutex
	waiting int                // revocations; guarded by mu
	ctx     context.Context    // done while one waits; nil until it is needed; guarded by mu
	cancel  context.CancelFunc // guarded by mu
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

func (l *lateReplies) context() context.Context {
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

// ReplyAwaited returns a context that is done as soon as a revocation waits for a reply.
func (r *Rules) ReplyAwaited() context.Context { return r.late.context() }

// ReplyStuck returns a context that is done when a revocation has waited for stuckTime. A LOOKUP
// that waits for a lock must then use [Call.Acquire].
func (r *Rules) ReplyStuck() context.Context { return r.stuck.context() }

// dropKnown calls drop for each inode until it reports that the kernel knows the inode. If the
// kernel refers to one that it does not know, it is reading the reply that brings the inode, with
// attributes of the old mode, or it has forgotten it and the message is on its way.
func (r *Rules) dropKnown(inos []format.Ino, drop func(format.Ino) (known bool)) {
	if inos = slices.DeleteFunc(slices.Clone(inos), drop); len(inos) == 0 {
		return
	}
	r.late.add(1)
	defer r.late.add(-1)
	if inos = r.dropFor(stuckTime, inos, drop); len(inos) == 0 {
		return
	}
	r.stuck.add(1)
	defer r.stuck.add(-1)
	if inos = r.dropFor(lateTime, inos, drop); len(inos) > 0 {
		r.log.Warn("volume: a program has not taken the attributes of its listing, and delays another mount: "+
			"if this repeats, look for a program that hangs in getdents", "ino", uint64(inos[0]))
		r.dropInBackground(inos, time.Now())
	}
}

// dropFor repeats drop for at most limit, and returns the inodes that the kernel still lacks.
func (r *Rules) dropFor(limit *Limit, inos []format.Ino, drop func(format.Ino) bool) []format.Ino {
	began := time.Now()
	for i, ino := range inos {
		for pause := firstPoll; r.Refs.Used(ino) && !drop(ino); pause = min(2*pause, lastPoll) {
			if limit.IsOver(began) {
				return r.stillUnknown(inos[i:], drop)
			}
			r.tasks.Wait(pause, nil, nil)
		}
	}
	return nil
}

func (r *Rules) stillUnknown(inos []format.Ino, drop func(format.Ino) bool) []format.Ino {
	return slices.DeleteFunc(inos, func(ino format.Ino) bool { return !r.Refs.Used(ino) || drop(ino) })
}

// dropInBackground goes on after the lock is gone. The kernel has no old pages of these inodes.
func (r *Rules) dropInBackground(inos []format.Ino, began time.Time) {
	r.tasks.After(max(lastPoll, time.Since(began)/pauseShare), func() {
		if r.closed.Load() {
			return
		}
		if left := r.stillUnknown(inos, r.dropAttributes); len(left) > 0 {
			r.dropInBackground(left, began)
		}
	})
}

func (r *Rules) dropAttributes(ino format.Ino) (known bool) {
	return r.kernel.InvalidateInode(ino, false)
}
