// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/volume/coherence"
)

// replyContext is the context of a call for which a revocation may be waiting. It is also done when
// the result of late is.
type replyContext struct {
	*killableContext
	rules *coherence.Rules
	late  func(*coherence.Rules) context.Context

	done chan struct{} // nil: the call has not waited yet
	stop chan struct{}
}

// Done implements [context.Context].
func (c *replyContext) Done() <-chan struct{} {
	if c.done == nil {
		done, stop := make(chan struct{}), make(chan struct{})
		killed, late := c.killableContext.Done(), c.late(c.rules)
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

// lockListed is lockRead for a listing. If the kernel waits for a reply that has references
// already, it gives up with EINTR rather than keep a revocation waiting: the reply then has fewer
// entries.
func (o *op) lockListed(ino format.Ino) (*lock.Lock, error) {
	if !o.hasRefs || !o.kernel.Partial {
		return o.lockRead(ino)
	}
	return o.lockUntil((*coherence.Rules).ReplyAwaited, ino)
}

// lockLookedUp is lockRead for a lookup. If a revocation is stuck, the lookup is served under the
// old mode. The revocation then drops the attributes of ino once more, but not the names in it.
func (o *op) lockLookedUp(ino format.Ino, hasName bool) (*lock.Lock, error) {
	if !o.v.rules.HasKernel() {
		return o.lockRead(ino)
	}
	lk, err := o.lockUntil((*coherence.Rules).ReplyStuck, ino)
	if err == nil {
		return lk, nil
	}
	if o.reply.Err() == nil || o.wait.Err() != nil {
		return nil, o.lockError(err)
	}
	if lk, err = o.acquirePage(ino, format.LockRead); err == nil && hasName {
		o.v.rules.DropNames(ino)
	}
	return lk, err
}

// lockUntil is lockRead with a [replyContext].
func (o *op) lockUntil(late func(*coherence.Rules) context.Context, ino format.Ino) (*lock.Lock, error) {
	o.reply = replyContext{killableContext: &o.wait, rules: &o.v.rules, late: late}
	lk, err := o.v.locks.Acquire(&o.reply, lock.InodeGroup(ino), format.LockRead)
	if o.reply.stop != nil {
		close(o.reply.stop)
	}
	if err != nil {
		return nil, err
	}
	o.push(lk, format.LockRead)
	o.v.refs.MarkCached(ino)
	return lk, nil
}
