// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package filelock

import (
	"syscall"
	"time"
)

const (
	// patience is how long a call waits for the server after it was interrupted, or when it has
	// only given locks up. Programs must be able to exit while there is no leader.
	patience = 2 * time.Second
	// maxRetries is how often a call asks again for a lock whose holder is closing. The pauses
	// double from 1 ms, so they add up to 255 ms.
	maxRetries = 8
)

// Request is a call of flock or fcntl.
type Request struct {
	Lock
	Handle uint64 // the open file
	UID    uint32 // the user whose [UserLimit] applies

	Wait     bool // the call waits until the lock is free
	Deadlock bool // a wait that can never end fails with EDEADLK
}

// Call is a request that may have to wait. It has no goroutine.
type Call struct {
	c      *Client
	req    Request
	ticket uint64
	isTest bool
	done   chan struct{}

	sent        bool   // the server has a request without an answer; guarded by Client.mu
	settling    bool   // the result is known, and the server is being told; guarded by Client.mu
	interrupted bool   // guarded by Client.mu
	ended       bool   // the caller has the result; guarded by Client.mu
	retries     int    // guarded by Client.mu
	resume      func() // guarded by Client.mu

	limit    *time.Timer // see patience; guarded by Client.mu
	err      error
	obstacle Lock
}

// Set takes, changes or releases a lock.
func (c *Client) Set(r Request) *Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	full, held := c.isFull(&r), c.held(r.Ino, r.Owner)
	k := c.newCall(r)
	switch {
	case !r.isValid():
		k.finish(syscall.EINVAL)
	case c.closed, full && (r.Mode != Unlocked || held.isSplitBy(r.Range)):
		k.finish(syscall.ENOLCK)
	case r.Mode == Unlocked || !c.refuses() && len(held.weaker(r.Range, r.Mode)) == 0:
		k.apply()
	default:
		k.submit()
	}
	return k
}

// Test looks for a lock that would be in the way of r.
func (c *Client) Test(r Request) *Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.newCall(r)
	k.isTest = true
	if !r.isValid() || r.Mode == Unlocked {
		k.finish(syscall.EINVAL)
	} else {
		k.submit()
	}
	return k
}

func (c *Client) newCall(r Request) *Call {
	c.ticket++
	k := &Call{c: c, req: r, ticket: c.ticket, done: make(chan struct{})}
	c.calls[k.ticket] = k
	c.charge(r.UID, 1)
	return k
}

func (c *Client) refuses() bool { return c.closed || !c.isShared }

// converts reports whether the call wants to make a shared lock of flock exclusive.
func (k *Call) converts() bool { return k.req.Flock && len(k.c.held(k.req.Ino, k.req.Owner)) > 0 }

// submit asks the server, unless it has the request, the call is over or a delegation suffices.
func (k *Call) submit() {
	l := &k.req.Lock
	switch {
	case k.sent || k.ended || k.settling:
	case k.c.refuses():
		k.finish(syscall.ENOLCK)
	case k.interrupted && k.req.Wait:
		k.finish(syscall.EINTR)
	case k.c.paused:
	case !k.c.isFree(l):
		k.c.giveBack(l.file())
		k.sent = true
		request := message{verb: k.verb(), ticket: k.ticket, locks: []Lock{*l}, delegation: k.c.wantedDelegation(l)}
		k.c.send(request, k.answered)
	case k.isTest:
		k.finish(nil)
	default:
		k.apply()
	}
}

func (k *Call) verb() verb {
	switch {
	case k.isTest:
		return test
	case !k.req.Wait || k.converts():
		return try
	case k.req.Deadlock:
		return waitCheck
	}
	return wait
}

// answered takes the server's answer.
func (k *Call) answered(m message) {
	c, r := k.c, &k.req
	k.sent = false
	granted := m.verb == done && !k.isTest
	if granted {
		c.grants++
	}
	switch {
	case granted && k.ended:
		c.report(c.excess(r.Ino, r.Owner, r.Range), nil)
		k.finish(k.err)
	case granted:
		k.apply()
	case k.ended:
		k.finish(k.err)
	case m.verb == done:
		k.finish(nil)
	case m.verb == cancelled, m.verb == deadlock && k.interrupted:
		k.submit()
	case m.verb == conflict:
		k.conflicts(m.locks[0])
	case m.verb == deadlock:
		k.finish(syscall.EDEADLK)
	default:
		k.finish(syscall.ENOLCK)
	}
	if m.delegation != Unlocked {
		c.accept(r.file(), m.delegation)
	}
}

// conflicts continues a call that did not wait for the lock that is in its way.
func (k *Call) conflicts(obstacle Lock) {
	c, r := k.c, &k.req
	switch {
	case obstacle.closing && !r.Wait && k.retries < maxRetries:
		time.AfterFunc(time.Millisecond<<k.retries, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			k.submit()
		})
		k.retries++
		return
	case k.isTest:
		k.obstacle = obstacle
		k.finish(nil)
		return
	}
	// As in Linux, a conversion that meets another lock loses the shared one. Otherwise two of them
	// would wait for each other.
	var lost []Lock
	if k.converts() {
		c.change(&Request{Lock: Lock{Ino: r.Ino, Owner: r.Owner, Range: WholeFile}})
		lost = c.excess(r.Ino, r.Owner, WholeFile)
	}
	if r.Wait {
		c.report(lost, nil)
		k.submit()
	} else {
		k.settle(lost, syscall.EAGAIN)
	}
}

// apply records a lock that the server's record or a delegation covers, and reports what the owner
// gives up by it.
func (k *Call) apply() {
	c, r := k.c, &k.req
	weakens := false
	if r.Mode != Exclusive {
		_, weakens = c.held(r.Ino, r.Owner).first(r.Range, r.Mode+1)
	}
	c.change(r)
	if weakens {
		k.settle(c.excess(r.Ino, r.Owner, r.Range), nil)
	} else {
		k.finish(nil)
	}
}

// settle ends the call when the server has recorded the locks. A program that learns of its return
// must find them free on every mount.
func (k *Call) settle(locks []Lock, err error) {
	if len(locks) == 0 {
		k.finish(err)
		return
	}
	k.settling, k.err = true, err
	k.c.report(locks, func(message) { k.finish(err) })
	k.limitWait()
}

// limitWait lets the caller go if the server does not answer in time.
func (k *Call) limitWait() {
	if k.limit != nil || k.ended {
		return
	}
	k.limit = time.AfterFunc(patience, func() {
		k.c.mu.Lock()
		defer k.c.mu.Unlock()
		switch {
		case k.settling:
			k.end(k.err)
		case k.sent:
			k.end(syscall.EINTR)
		default:
			k.finish(syscall.EINTR)
		}
	})
}

// end gives the caller its result, once.
func (k *Call) end(err error) {
	if k.ended {
		return
	}
	k.ended, k.err = true, err
	if k.limit != nil {
		k.limit.Stop()
	}
	close(k.done)
	if k.resume != nil {
		k.resume()
	}
}

// finish ends a call of which the server has nothing left.
func (k *Call) finish(err error) {
	if c := k.c; c.calls[k.ticket] != nil {
		delete(c.calls, k.ticket)
		c.charge(k.req.UID, -1)
	}
	k.end(err)
}

// Interrupt makes a call that waits for a lock fail with EINTR, unless the server has granted it
// already. Other calls fail only if the server does not answer in time.
func (k *Call) Interrupt() {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	if k.interrupted || k.ended || k.settling {
		return
	}
	k.interrupted = true
	k.limitWait()
	switch {
	case !k.req.Wait:
	case k.sent:
		k.c.send(message{verb: cancel, ticket: k.ticket}, nil)
	default:
		k.finish(syscall.EINTR)
	}
}

// Done is closed when the call has its result.
func (k *Call) Done() <-chan struct{} { return k.done }

// Then has resume called once, when the call has its result. resume must neither block nor call
// the client.
func (k *Call) Then(resume func()) {
	k.c.mu.Lock()
	defer k.c.mu.Unlock()
	k.resume = resume
	if k.ended {
		resume()
	}
}

// Result may be called after Done. obstacle is the lock that [Client.Test] has found; its mode is
// Unlocked if there is none. An error is a [syscall.Errno].
func (k *Call) Result() (obstacle Lock, err error) { return k.obstacle, k.err }
