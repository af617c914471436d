// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"sync"
	"time"

	"scoutfs/format"
	"scoutfs/lock"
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

// awaited returns a context that is done as soon as a revocation waits.
func (l *lateReplies) awaited() context.Context {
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
func (v *Volume) dropLate(inos []format.Ino, old format.LockMode) {
	v.late.add(1)
	defer v.late.add(-1)
	end := time.Now().Add(lateTime)
	for _, ino := range inos {
		for pause := 20 * time.Microsecond; v.refs.used(ino) && !v.dropInode(ino, old); pause *= 2 {
			if time.Now().After(end) {
				v.log.Warn("volume: the kernel has references to an inode that it does not know: report this as a bug",
					"ino", uint64(ino))
				break
			}
			time.Sleep(pause)
		}
	}
}

// replyContext is the context of a call that has references for its reply. It is also done when a
// revocation waits for a reply.
type replyContext struct {
	*killableContext
	late *lateReplies

	done chan struct{} // nil: the call has not waited yet
	stop chan struct{}
}

// Done implements [context.Context].
func (c *replyContext) Done() <-chan struct{} {
	if c.done == nil {
		done, stop, killed, late := make(chan struct{}), make(chan struct{}), c.killableContext.Done(), c.late.awaited()
		c.done, c.stop = done, stop
		go func() {
			defer close(done)
			select {
			case <-killed:
			case <-late.Done():
			case <-stop:
			}
		}()
	}
	return c.done
}

// Err implements [context.Context].
func (c *replyContext) Err() error {
	select {
	case <-c.done:
		return context.Canceled
	default:
		return nil
	}
}

// lockListed is lockRead for a listing. If the kernel waits for a reply that has references already,
// it gives up with EINTR rather than keep a revocation waiting: the reply then has fewer entries.
func (o *op) lockListed(ino format.Ino) (*lock.Lock, error) {
	if !o.hasRefs || !o.kernel.Partial {
		return o.lockRead(ino)
	}
	o.reply = replyContext{killableContext: &o.wait, late: &o.v.late}
	lk, err := o.v.locks.Acquire(&o.reply, lock.InodeGroup(ino), format.LockRead)
	if o.reply.stop != nil {
		close(o.reply.stop)
	}
	if err != nil {
		return nil, err
	}
	o.push(lk, format.LockRead)
	o.v.refs.markCached(ino)
	return lk, nil
}
