// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"hash/maphash"
	"sync/atomic"
	"time"

	"scoutfs/format"
)

const (
	// quietTime is the shortest pause of the users after which a turn ends. A busy host takes the
	// processor away from a program now and then, so they may earn a pause of up to maxQuietTime.
	quietTime    = time.Millisecond
	maxQuietTime = 8 * time.Millisecond

	// turnFactor is how much longer than a handover a turn should be. It also bounds how far a
	// turn may differ from [ClientOptions.Turn], in both directions.
	turnFactor = 10

	// minHandovers is how many slow handovers show that the devices are slow. The first one also
	// commits all that the mount has done before.
	minHandovers = 3

	// minWork is how many uses a turn must serve to be worth the pause at its end. It is more than
	// one file needs.
	minWork = 16

	// maxSkipShift bounds how often a [bet] is skipped, as a power of two.
	maxSkipShift = 5
)

// turn is the time after a grant in which an invalidation waits while the mount keeps using the
// lock for new work. The zero value is no turn. See doc/design/locking.md#turns.
type turn struct {
	began, ends time.Time
	patient     bool // the users may pause for maxQuietTime from the beginning

	// The rest is set while an invalidation waits.
	timer    *time.Timer
	reads    map[uint64]struct{} // hashes of what users have read
	repeats  uint64              // users that have read something again
	acquired uint64              // Lock.acquired at the last look
	work     uint64              // the greatest value of Lock.acquired minus repeats
	done     uint64              // the growth of work since the invalidation began to wait
	busy     time.Time           // when work was last seen
}

// turns decides how long turns are.
type turns struct {
	// handover is the duration of the fastest revocation that followed a full turn of changes, or
	// 0. The fastest one shows what the devices cost; slower ones also show what a turn has
	// written, and a longer turn would only make them slower.
	handover  atomic.Int64
	handovers atomic.Int64 // how many were measured

	// histories are shared by locks; a wrong one only costs time.
	histories [1 << predictorBits]history
}

// history is how the last turns of a lock went. Mounts that wait for each other gain nothing by a
// turn, and would lose the pause at its end each time.
type history struct {
	turn     bet         // bets that a turn serves at least minWork uses
	patience bet         // bets that new work comes after a longer pause
	wanted   atomic.Bool // a user came during the last revocation
}

// bet is a wait that may be in vain. From the second loss in a row, it is skipped ever more often.
type bet struct {
	losses atomic.Int32
	skip   atomic.Int32
}

func (b *bet) take() bool {
	if b.skip.Load() <= 0 {
		return true
	}
	b.skip.Add(-1)
	return false
}

func (b *bet) won() {
	b.losses.Store(0)
	b.skip.Store(0)
}

func (b *bet) lost() {
	n := b.losses.Load()
	if n > 0 {
		b.skip.Store(1 << n)
	}
	b.losses.Store(min(n+1, maxSkipShift))
}

func (ts *turns) historyOf(lk *Lock) *history {
	return &ts.histories[lk.r.hash()>>(64-predictorBits)]
}

// length returns the length of a turn for which the mount has waited so long. A long wait shows
// that many mounts want the lock. Then each takes less, so that the wait grows only with the root
// of their number.
func (ts *turns) length(longest, waited time.Duration) time.Duration {
	full := longest
	if ts.handovers.Load() >= minHandovers {
		full = min(max(longest, turnFactor*time.Duration(ts.handover.Load())), turnFactor*longest)
	}
	return max(time.Duration(float64(full)*float64(full)/float64(full+waited)), full/turnFactor)
}

// noteHandover records the duration of a revocation that followed a full turn of changes.
func (ts *turns) noteHandover(d time.Duration) {
	defer ts.handovers.Add(1)
	for {
		old := ts.handover.Load()
		if old != 0 && old <= int64(d) || ts.handover.CompareAndSwap(old, max(int64(d), 1)) {
			return
		}
	}
}

var readSeed = maphash.MakeSeed()

// NoteRead says what a user reads, at most once for each use: an inode, and a name or a position in
// it. To read something again is no work for which the mount keeps the lock. A program that does so
// probably waits for a change, which another mount can only make with this lock.
func (l *Lock) NoteRead(ino format.Ino, name string, pos uint64) {
	if l.watched.Load() {
		l.noteRead(maphash.String(readSeed, name) ^ maphash.Comparable(readSeed, [2]uint64{uint64(ino), pos}))
	}
}

func (l *Lock) noteRead(hash uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, again := l.turn.reads[hash]; again {
		l.turn.repeats++
	} else if l.turn.reads != nil {
		l.turn.reads[hash] = struct{}{}
	}
}

// beginTurnLocked starts a turn for a grant that the mount has asked for.
func (c *Client) beginTurnLocked(lk *Lock) {
	if len(lk.invs) > 0 { // an invalidation of an earlier server is still waiting
		return
	}
	lk.stopTurnLocked()
	longest, h := c.o.Turn(), c.turns.historyOf(lk)
	wanted := h.wanted.Swap(false)
	if longest <= 0 || lk.asked.IsZero() || !h.turn.take() {
		return
	}
	now := time.Now()
	lk.turn = turn{
		began: now, ends: now.Add(c.turns.length(longest, now.Sub(lk.asked))),
		patient: wanted && h.patience.take(),
	}
}

func (l *Lock) stopTurnLocked() {
	if l.turn.timer != nil {
		l.turn.timer.Stop()
		l.watched.Store(false)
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
	if isOver := !now.Before(t.ends); isOver || lk.request || c.down.Load() {
		if isOver && t.done > 0 {
			lk.fullTurn = lk.lastDirty.Load() > lk.cleanSeq
			c.turns.historyOf(lk).turn.won()
			c.turns.historyOf(lk).patience.won()
		}
		lk.stopTurnLocked()
		return false
	}
	// The invalidation begins to wait. From now on a timer checks that the lock stays busy.
	if t.timer == nil {
		c.count.Turn.Add(1)
		t.acquired, t.busy, t.reads = lk.acquired.Load(), now, map[uint64]struct{}{}
		t.work = t.acquired
		lk.watched.Store(true)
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
	now, h := time.Now(), c.turns.historyOf(lk)
	t.look(lk.acquired.Load(), !word(lk.state.Load()).idle(), now)
	if t.done >= minWork {
		h.turn.won()
	}
	if now.Sub(t.busy) < t.pause() {
		t.timer.Reset(min(quietTime, t.ends.Sub(now)))
	} else {
		if t.done < minWork {
			h.turn.lost()
		}
		if t.patient {
			h.patience.lost()
		}
		lk.stopTurnLocked()
	}
	c.advanceLocked(lk, a)
}

// look notes what the users have done since the last look.
func (t *turn) look(acquired uint64, inUse bool, now time.Time) {
	switch work := acquired - t.repeats; {
	case work > t.work:
		t.work, t.done, t.busy = work, t.done+work-t.work, now
	case inUse && acquired == t.acquired: // a long call
		t.busy = now
		if t.done == 0 {
			// The first call reads the items again, from the log trees of all mounts. That belongs
			// to the handover, and no revocation could begin before its end.
			t.began, t.ends = now, now.Add(t.ends.Sub(t.began))
		}
	}
	t.acquired = acquired
}

// pause is how long the users may pause: a quarter of the time for which they were busy.
func (t *turn) pause() time.Duration {
	switch {
	case t.patient:
		return maxQuietTime
	case t.done > 0:
		return min(max(t.busy.Sub(t.began)/4, quietTime), maxQuietTime)
	}
	return quietTime
}
