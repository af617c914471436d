// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"sync"
	"time"

	"scoutfs/format"
)

// HandleInvalidate handles a request of the server to reduce a lock. The client calls
// Respond once for each, with the id, by which the caller finds the request. HandleInvalidate
// does not block: a worker revokes the lock.
func (c *Client) HandleInvalidate(id uint64, l format.NetLock) {
	c.count.InvalidateRequest.Add(1)
	inv := invalidation{id: id, net: l}
	lk := c.named(&l.Key)
	if lk == nil {
		// The mount no longer has the lock, so nothing is cached under it.
		c.do(nil, &actions{respond: []invalidation{inv}})
		return
	}
	c.with(lk, func(a *actions) {
		if word(lk.state.Load())&deadBit != 0 {
			a.respond = append(a.respond, inv)
			return
		}
		lk.invs = append(lk.invs, inv)
		c.advanceLocked(lk, a)
	})
}

// advanceLocked starts the next revocation if the users allow it, and admits waiters.
func (c *Client) advanceLocked(lk *Lock, a *actions) {
	// An invalidation that needs no work is answered at once, and the next one follows.
	for !lk.revoking && len(lk.invs) > 0 && !c.keepsLocked(lk) && !c.yieldsLocked(lk) && c.startLocked(lk, a) {
	}
	if lk.drained != nil && word(lk.state.Load()).fits(lk.mode()) {
		close(lk.drained)
		lk.drained = nil
	}
	c.serveLocked(lk, false)
	c.requestLocked(lk, a)
	c.forgetLocked(lk)
}

// yieldsLocked reports whether the first invalidation has to wait for [ClientOptions.Yield].
func (c *Client) yieldsLocked(lk *Lock) bool {
	losesWrite := lk.mode() == format.LockWrite && !canWrite(lk.invs[0].net.NewMode)
	if !losesWrite || lk.yielded != nil || c.o.Yield == nil {
		return lk.yielding
	}
	lk.yielded = make(chan struct{})
	wait := c.o.Yield(lk, lk.yielded)
	if wait == nil {
		return false
	}
	lk.yielding = true
	go func() {
		wait()
		c.with(lk, func(a *actions) {
			lk.yielding = false
			c.advanceLocked(lk, a)
		})
	}()
	return true
}

// startLocked starts the first invalidation of the queue, or responds to it at once. If
// users have to leave first it closes the revoke gate and returns false.
func (c *Client) startLocked(lk *Lock, a *actions) bool {
	inv := lk.invs[0]
	if canWrite(inv.net.NewMode) || inv.net.NewMode >= format.LockModes {
		c.o.Log.Error("lock: invalidation with an invalid mode: report this as a bug", "key", lk.Start.String(),
			"mode", inv.net.NewMode)
		lk.popLocked()
		a.respond = append(a.respond, inv)
		return true
	}
	old := lk.mode()
	to := reduce(old, inv.net.NewMode)
	if word(lk.state.Load())&revokeGateBit == 0 {
		lk.gated = time.Now()
	}
	// Users enter without the mutex. So one atomic step either reduces the mode or, if users are
	// still in the way, closes the gate against new ones.
	n := lk.change(func(w word) word {
		if !w.fits(to) {
			return w.withGate(to)
		}
		return w.withoutGate().withMode(to)
	})
	if n&revokeGateBit != 0 {
		return false
	}
	lk.popLocked()
	if to == old {
		a.respond = append(a.respond, inv) // nothing to revoke: a duplicate
		return true
	}
	if to == format.LockNull && canRead(old) {
		c.predictor.record(lk)
	}
	lk.revoking, lk.current, lk.old, lk.open = true, inv, old, true
	a.revoke = true
	return true
}

func (l *Lock) popLocked() {
	l.invs = append(l.invs[:0], l.invs[1:]...)
	if len(l.invs) == 0 {
		l.change(word.withoutGate)
	}
}

// revoke performs the current invalidation and responds to it. Without a Revoker, after
// Close, it only changes the mode.
func (c *Client) revoke(lk *Lock, r Revoker) {
	c.count.InvalidateWork.Add(1)
	began := time.Now()
	for {
		lk.mu.Lock()
		old, to := lk.old, lk.mode()
		lk.mu.Unlock()
		if r != nil {
			if err := r.Revoke(lk, old, to, lk.lastDirty.Load()); err != nil {
				c.count.Error.Add(1)
				c.o.Log.Error("lock: revocation failed, the lock stays with this mount: if other mounts wait, "+
					"end this one with scoutfs umount -f",
					"key", lk.Start.String(), "old", old.String(), "new", to.String(), "err", err)
				return // Recover still reports the old mode
			}
		}
		// Page users that entered meanwhile may have cached or changed something again.
		if len(c.CloseAdmission(lk)) == 0 {
			break
		}
	}
	c.with(lk, func(a *actions) {
		if lk.fullTurn {
			c.turns.noteHandover(time.Since(began))
		}
		lk.revoking, lk.fullTurn = false, false
		if lk.yielded != nil {
			close(lk.yielded)
			lk.yielded = nil
		}
		a.respond = append(a.respond, lk.current)
		// HandleGrant has put this grant aside until the revocation is over.
		if lk.grant != nil {
			c.grantLocked(lk, lk.grant)
			lk.grant = nil
			c.serveLocked(lk, true)
		}
		c.advanceLocked(lk, a)
	})
}

// enterPageLocked adds a page user, also while the revoke gate is closed or a revocation
// runs.
func (l *Lock) enterPageLocked(mode format.LockMode, ino format.Ino) bool {
	if l.pagePauseLocked() == 0 && l.enterGated(mode) {
		return true
	}
	if !l.revoking || !l.open || !serves(l.old, mode) {
		return false
	}
	l.late = append(l.late, ino)
	l.change(func(w word) word { return w + one(mode) | slowBit })
	l.acquired.Add(1)
	return true
}

// CloseAdmission is for a Revoker that has made the kernel drop its pages of inodes under
// lk. It waits until the page users have left. If new ones entered since the revocation
// began, or since the last call, it returns their inodes, some perhaps more than once: the
// kernel may have new pages of these. Otherwise it blocks new page users and returns none.
//
//	for inos := all; len(inos) > 0; inos = c.CloseAdmission(lk) {
//		... invalidate the kernel's pages of inos ...
//	}
//
// It returns none if admission is closed already. It need not be called where
// there are no page users.
func (c *Client) CloseAdmission(lk *Lock) (late []format.Ino) {
	for {
		lk.mu.Lock()
		if !lk.open || !lk.revoking {
			lk.mu.Unlock()
			return nil
		}
		if word(lk.state.Load()).fits(lk.mode()) {
			if late, lk.late = lk.late, nil; late == nil {
				lk.open = false
				lk.change(word.withoutGate)
			}
			lk.mu.Unlock()
			return late
		}
		if lk.drained == nil {
			lk.drained = make(chan struct{})
		}
		lk.change(func(w word) word { return w | slowBit })
		drained := lk.drained
		ready := word(lk.state.Load()).fits(lk.mode())
		lk.mu.Unlock()
		if !ready {
			<-drained
		}
	}
}

// pool runs revocations on a bounded number of goroutines, which end when there
// is nothing to do.
type pool struct {
	mu      sync.Mutex
	queue   []*Lock // guarded by mu
	workers int     // guarded by mu
	closed  bool    // guarded by mu
	wg      sync.WaitGroup
}

// run queues the lock for a worker. After close it only changes the mode and responds.
func (p *pool) run(c *Client, lk *Lock) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		c.revoke(lk, nil)
		return
	}
	defer p.mu.Unlock()
	p.queue = append(p.queue, lk)
	if p.workers < c.o.Workers {
		p.workers++
		p.wg.Add(1)
		go p.workLoop(c)
	}
}

func (p *pool) workLoop(c *Client) {
	defer p.wg.Done()
	for {
		p.mu.Lock()
		if len(p.queue) == 0 {
			p.workers--
			p.mu.Unlock()
			return
		}
		lk := p.queue[0]
		p.queue = p.queue[1:]
		p.mu.Unlock()
		c.revoke(lk, c.o.Revoker)
	}
}

// close ends the use of the Revoker for later revocations and waits for the running ones.
func (p *pool) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.wg.Wait()
}
