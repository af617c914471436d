// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"sync/atomic"
	"time"
)

const (
	// quietTime is the shortest pause of the users after which a turn ends. Users that have been
	// busy for longer may pause for a quarter of that time, and for maxQuietTime at most, because
	// a busy host takes the processor away from a program now and then.
	quietTime    = time.Millisecond
	maxQuietTime = 8 * time.Millisecond

	// turnFactor is how much longer than a handover a turn should be. It also bounds how far a
	// turn may differ from [ClientOptions.Turn], in both directions.
	turnFactor = 10

	// maxSkipShift bounds the grants without a turn after futile ones, as a power of two.
	maxSkipShift = 6
)

// turn is the time after a grant in which an invalidation waits while the mount keeps using the
// lock. The zero value is no turn. See doc/locking.md#turns.
type turn struct {
	began, ends time.Time

	// The rest is set while an invalidation waits.
	timer  *time.Timer
	seen   uint64    // Lock.acquired at the last look
	busy   time.Time // when the lock was last seen in use
	useful bool      // a new user has entered meanwhile
}

// turns decides how long turns are.
type turns struct {
	// handover is the duration of the fastest revocation that followed a full turn of changes, or
	// 0. The fastest one shows what the devices cost; slower ones also show what a turn has
	// written, and a longer turn would only make them slower.
	handover atomic.Int64

	// outcomes are shared by locks; a wrong one only costs time.
	outcomes [1 << predictorBits]outcome
}

// outcome is how the last turns of a lock went. Mounts that wait for each other gain nothing by
// turns, and would lose quietTime in each.
type outcome struct {
	futile atomic.Int32 // turns in a row in which no new user entered
	skip   atomic.Int32 // grants that get no turn
}

func (ts *turns) outcomeOf(lk *Lock) *outcome {
	return &ts.outcomes[(lk.r.nr^lk.r.kind<<48)*0x9e3779b97f4a7c15>>(64-predictorBits)]
}

// wanted notes that the mount has work for the lock while another mount waits for it.
func (o *outcome) wanted() {
	o.futile.Store(0)
	o.skip.Store(0)
}

// unwanted notes a futile turn. From the second in a row, ever more grants get none.
func (o *outcome) unwanted() {
	if n := o.futile.Load(); n > 0 {
		o.skip.Store(1 << n)
	}
	o.futile.Store(min(o.futile.Load()+1, maxSkipShift))
}

// length returns the length of a turn for which the mount has waited so long. A long wait shows
// that many mounts want the lock. Then each takes less, so that the wait grows only with the root
// of their number.
func (ts *turns) length(longest, waited time.Duration) time.Duration {
	full := min(max(longest, turnFactor*time.Duration(ts.handover.Load())), turnFactor*longest)
	return max(time.Duration(float64(full)*float64(full)/float64(full+waited)), full/turnFactor)
}

// noteHandover records the duration of a revocation that followed a full turn of changes.
func (ts *turns) noteHandover(d time.Duration) {
	for {
		old := ts.handover.Load()
		if old != 0 && old <= int64(d) || ts.handover.CompareAndSwap(old, max(int64(d), 1)) {
			return
		}
	}
}

// beginTurnLocked starts a turn for a grant that the mount has asked for.
func (c *Client) beginTurnLocked(lk *Lock) {
	if len(lk.invs) > 0 { // of an earlier server
		return
	}
	lk.stopTurnLocked()
	longest := c.o.Turn()
	if longest <= 0 || lk.asked.IsZero() {
		return
	}
	if o := c.turns.outcomeOf(lk); o.skip.Load() > 0 {
		o.skip.Add(-1)
		return
	}
	now := time.Now()
	lk.turn = turn{began: now, ends: now.Add(c.turns.length(longest, now.Sub(lk.asked)))}
}

func (l *Lock) stopTurnLocked() {
	if l.turn.timer != nil {
		l.turn.timer.Stop()
	}
	l.turn = turn{}
}

// keepsLocked reports whether the first invalidation has to wait, because it is this mount's turn.
// A request of the mount ends the turn, since the server answers it only after the invalidation.
func (c *Client) keepsLocked(lk *Lock) bool {
	t := &lk.turn
	if t.ends.IsZero() {
		return false
	}
	now := time.Now()
	if lk.request || c.down.Load() || !now.Before(t.ends) {
		lk.fullTurn = t.useful && !now.Before(t.ends) && lk.lastDirty.Load() > lk.cleanSeq
		lk.stopTurnLocked()
		return false
	}
	if t.timer == nil {
		c.count.turns.Add(1)
		t.seen, t.busy = lk.acquired.Load(), now
		t.timer = time.AfterFunc(min(quietTime, t.ends.Sub(now)), func() {
			c.with(lk, func(a *actions) { c.watchTurnLocked(lk, a) })
		})
	}
	return true
}

// watchTurnLocked ends a turn for which an invalidation waits, unless the lock is still busy.
func (c *Client) watchTurnLocked(lk *Lock, a *actions) {
	t := &lk.turn
	if t.timer == nil { // the turn has ended meanwhile
		return
	}
	now, o := time.Now(), c.turns.outcomeOf(lk)
	if n := lk.acquired.Load(); n != t.seen {
		t.seen, t.busy, t.useful = n, now, true
		o.wanted()
	} else if !word(lk.state.Load()).idle() {
		t.busy = now
		if !t.useful {
			// The first call reads the items again, from the log trees of all mounts. That belongs
			// to the handover, and no revocation could begin before its end.
			t.began, t.ends = now, now.Add(t.ends.Sub(t.began))
		}
	}
	patience := quietTime
	if t.useful {
		patience = min(max(t.busy.Sub(t.began)/4, quietTime), maxQuietTime)
	}
	if now.Sub(t.busy) < patience {
		t.timer.Reset(min(quietTime, t.ends.Sub(now)))
	} else {
		if !t.useful {
			o.unwanted()
		}
		lk.stopTurnLocked()
	}
	c.advanceLocked(lk, a)
}
