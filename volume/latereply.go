// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"

	"scoutfs/format"
	"scoutfs/internal/coherence"
	"scoutfs/lock"
)

// replyContext is the context of a call that has references for its reply. It is also done when a
// revocation waits for a reply.
type replyContext struct {
	*killableContext
	rules *coherence.Rules

	done chan struct{} // nil: the call has not waited yet
	stop chan struct{}
}

// Done implements [context.Context].
func (c *replyContext) Done() <-chan struct{} {
	if c.done == nil {
		done, stop := make(chan struct{}), make(chan struct{})
		killed, late := c.killableContext.Done(), c.rules.ReplyAwaited()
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
	o.reply = replyContext{killableContext: &o.wait, rules: &o.v.rules}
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
