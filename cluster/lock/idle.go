// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"sync"

	"scoutfs/format"
)

// sweepMax bounds how many locks one Acquire looks at for an idle one.
const sweepMax = 128

// sweeper finds idle locks with a clock: a hand moves round the ring of all locks and
// takes each that was not acquired since it last passed.
type sweeper struct {
	mu   sync.Mutex
	ring []*Lock // guarded by mu
	hand int     // guarded by mu
}

func (s *sweeper) add(lk *Lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	lk.index = len(s.ring)
	s.ring = append(s.ring, lk)
}

func (s *sweeper) remove(lk *Lock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.ring[len(s.ring)-1]
	s.ring[lk.index] = last
	last.index = lk.index
	s.ring[len(s.ring)-1] = nil
	s.ring = s.ring[:len(s.ring)-1]
}

// candidate is a lock that seems idle, or nil. Concurrent callers do not wait
// for each other.
func (s *sweeper) candidate() *Lock {
	if !s.mu.TryLock() {
		return nil
	}
	defer s.mu.Unlock()
	for range min(sweepMax, 2*len(s.ring)) {
		if s.hand >= len(s.ring) {
			s.hand = 0
		}
		lk := s.ring[s.hand]
		s.hand++
		n := lk.acquired.Load()
		recent := n != lk.swept
		lk.swept = n
		w := word(lk.state.Load())
		if !recent && w.idle() && w.mode() != format.LockNull && w&slowBit == 0 {
			return lk
		}
	}
	return nil
}

// trim gives back at most one idle lock. Each acquire does so while there are
// too many, which paces the traffic.
func (c *Client) trim() {
	if lk := c.sweeper.candidate(); lk != nil {
		c.count.ShrinkAttempted.Add(1)
		c.giveBack(lk)
	}
}

// giveBack requests mode NULL from the server if the lock is idle. The server first
// invalidates this mount's grant, and then grants NULL.
func (c *Client) giveBack(lk *Lock) (sent bool) {
	c.with(lk, func(a *actions) {
		w := word(lk.state.Load())
		if w&deadBit != 0 || !w.idle() || w.mode() == format.LockNull || !lk.quietLocked() {
			return
		}
		lk.request, lk.shrink, sent = true, true, true
		c.shrinking.Add(1)
		a.send = &format.NetLock{Key: lk.Start, OldMode: w.mode(), NewMode: format.LockNull}
	})
	return sent
}

// PurgeIdle gives back all idle locks and returns their number. It does not wait. The
// trigger statfs_lock_purge needs it: doc/reference/interfaces.md#triggers.
func (c *Client) PurgeIdle() int {
	n := 0
	for _, lk := range c.all() {
		if c.giveBack(lk) {
			n++
		}
	}
	return n
}
