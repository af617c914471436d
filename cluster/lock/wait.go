// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"scoutfs/format"
)

// actions are to be performed after the lock's mutex is released.
type actions struct {
	send    *format.NetLock
	respond []invalidation
	revoke  bool
}

// with calls f under the lock's mutex and then performs the actions that f has set.
func (c *Client) with(lk *Lock, f func(*actions)) {
	var a actions
	lk.mu.Lock()
	f(&a)
	lk.mu.Unlock()
	c.do(lk, &a)
}

func (c *Client) do(lk *Lock, a *actions) {
	for _, inv := range a.respond {
		c.count.InvalidateResponse.Add(1)
		c.o.Respond(inv.id, inv.net)
	}
	if a.send != nil {
		c.count.GrantRequest.Add(1)
		c.o.Send(*a.send)
	}
	if a.revoke {
		c.pool.run(c, lk)
	}
}

// slow is Acquire when the fast path fails. page is the inode of a page user, otherwise 0.
func (c *Client) slow(ctx context.Context, r Range, mode format.LockMode, page format.Ino) (*Lock, error) {
	if err := c.refuse(mode); err != nil {
		return nil, err
	}
	lk := c.obtain(r)
	if page != 0 && lk.enterPageLocked(mode, page) || lk.enter(mode) {
		lk.mu.Unlock()
		return lk, nil
	}
	// Shutdown may have passed this lock since the first check, and would not wake a new waiter.
	if err := c.refuse(mode); err != nil {
		c.forgetLocked(lk)
		lk.mu.Unlock()
		return nil, err
	}
	w := &waiter{mode: mode, page: page, patience: c.o.GateWait, done: make(chan struct{})}
	if page != 0 {
		w.patience = min(w.patience, lk.pagePauseLocked())
	}
	lk.waiters = append(lk.waiters, w)
	// If the mode suffices, only the revoke gate has kept the caller out.
	gated := serves(lk.mode(), mode)
	var a actions
	c.requestLocked(lk, &a)
	if lk.turn.timer != nil {
		c.advanceLocked(lk, &a) // ends the turn
	}
	// The mount loses a lock that it still needs, so its next turn tolerates longer pauses.
	if lk.revoking && serves(lk.old, mode) {
		c.turns.historyOf(lk).wanted.Store(true)
	}
	lk.mu.Unlock()
	c.do(lk, &a)
	return c.wait(ctx, lk, w, gated)
}

// wait blocks until the waiter is a user, fails, or ctx is done. A gated waiter waits only
// for a revocation, for GateWait at most.
func (c *Client) wait(ctx context.Context, lk *Lock, w *waiter, gated bool) (*Lock, error) {
	c.count.Wait.Add(1)
	start := time.Now()
	defer func() { c.count.waitTimes.Observe(time.Since(start)) }()
	var late <-chan time.Time
	if gated {
		t := time.NewTimer(w.patience)
		defer t.Stop()
		late = t.C
	}
	for {
		select {
		case <-w.done:
			return lk.outcome(w)
		case <-late:
			late = nil
			if lk.passGate(w) {
				return lk, nil
			}
		case <-ctx.Done():
			return c.giveUp(ctx, lk, w)
		}
	}
}

func (l *Lock) outcome(w *waiter) (*Lock, error) {
	if w.err != nil {
		return nil, w.err
	}
	return l, nil
}

func (w *waiter) isDone() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// passGate admits a waiter although a revocation waits.
func (l *Lock) passGate(w *waiter) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.isDone() || !l.enterGated(w.mode) {
		return false // a closed w.done is seen next
	}
	l.removeLocked(w)
	return true
}

// giveUp ends a wait whose context is done, unless it was served just now.
func (c *Client) giveUp(ctx context.Context, lk *Lock, w *waiter) (*Lock, error) {
	lk.mu.Lock()
	defer lk.mu.Unlock()
	if w.isDone() {
		return lk.outcome(w)
	}
	lk.removeLocked(w)
	c.forgetLocked(lk)
	c.count.Error.Add(1)
	return nil, fmt.Errorf("lock: acquire %v %s: %w: %w", lk.Start, w.mode, context.Cause(ctx), syscall.EINTR)
}

// serveLocked admits the waiters that the lock's mode serves. After a new grant it admits
// them even if a revocation waits.
func (c *Client) serveLocked(lk *Lock, granted bool) {
	left := lk.waiters[:0]
	for _, w := range lk.waiters {
		if lk.enter(w.mode) || granted && lk.enterGated(w.mode) || w.page != 0 && lk.enterPageLocked(w.mode, w.page) {
			close(w.done)
		} else {
			left = append(left, w)
		}
	}
	clear(lk.waiters[len(left):])
	lk.waiters = left
}

// requestLocked requests the mode of the first unserved waiter from the server, unless a
// request is pending.
func (c *Client) requestLocked(lk *Lock, a *actions) {
	if lk.request {
		return
	}
	mode := lk.mode()
	for _, w := range lk.waiters {
		if !serves(mode, w.mode) {
			lk.request, lk.asked = true, time.Now()
			a.send = &format.NetLock{Key: lk.Start, OldMode: mode, NewMode: c.predictor.predict(lk, mode, w.mode)}
			return
		}
	}
}

// HandleGrant handles the server's response to a request. It does not block.
func (c *Client) HandleGrant(l format.NetLock) {
	c.count.GrantResponse.Add(1)
	lk := c.named(&l.Key)
	if lk == nil || l.NewMode >= format.LockModes || l.OldMode >= format.LockModes {
		c.o.Log.Error("lock: unexpected grant: report this as a bug", "key", l.Key.String(),
			"old", l.OldMode, "new", l.NewMode)
		return
	}
	c.with(lk, func(a *actions) {
		// The grant has to wait for the end of the revocation. grantLocked says why.
		if lk.revoking {
			lk.grant = &l
			return
		}
		c.grantLocked(lk, &l)
		c.serveLocked(lk, true)
		c.requestLocked(lk, a)
		c.forgetLocked(lk)
	})
}

// grantLocked sets the granted mode. A new server may grant while a revocation for the old
// one still runs. The caller then defers the grant, because the revocation would drop items
// that new users dirty.
func (c *Client) grantLocked(lk *Lock, l *format.NetLock) {
	lk.request = false
	if lk.shrink {
		lk.shrink = false
		c.shrinking.Add(-1)
	}
	// Other mounts may have changed the items while this one could not read them.
	if canRead(l.NewMode) && (!canRead(lk.mode()) || !canRead(l.OldMode)) {
		lk.refreshGen.Store(c.refreshGen.Add(1))
		lk.cleanSeq = lk.lastDirty.Load()
	}
	if l.NewMode != format.LockNull {
		c.beginTurnLocked(lk)
	}
	lk.writeSeq.Store(l.WriteSeq)
	lk.change(func(w word) word { return w.withMode(l.NewMode) })
}
