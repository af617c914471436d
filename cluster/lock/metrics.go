// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"scoutfs/base/stats"
	"scoutfs/format"
)

// liveCounters of a client; they only grow.
type liveCounters struct {
	counterTable[atomic.Uint64]
	retired   atomic.Uint64 // users of locks that were freed since
	waitTimes stats.Histogram
}

// WaitTimes returns how long callers have waited for locks. Locks that were there at once do not
// count.
func (c *Client) WaitTimes() stats.Counts { return c.count.waitTimes.Counts() }

// ClientMetrics is a snapshot. The counters have their names in
// doc/reference/interfaces.md#counters, without the prefix "lock_".
type ClientMetrics counterTable[uint64]

// counterTable lists the counters. N is a number, or an atomic one for the live values.
type counterTable[N any] struct {
	Locks     int64 // known now
	Shrinking int64 // known locks that are being given back

	Alloc, Free        N
	Lock, Unlock       N // users that came and went
	Wait, Error        N
	NonblockEagain     N
	GrantRequest       N // sent
	GrantResponse      N // received
	InvalidateRequest  N // received
	InvalidateResponse N // sent
	InvalidateWork     N
	ShrinkAttempted    N
	RecoverRequest     N
	Turn               N // turns for which an invalidation has waited
}

// Metrics returns a snapshot. It looks at every lock.
func (c *Client) Metrics() ClientMetrics {
	m := ClientMetrics{Locks: c.nr.Load(), Shrinking: c.shrinking.Load()}
	stats.Fill(&m, &c.count)
	m.Lock = c.count.retired.Load()
	var users uint64
	for _, lk := range c.all() {
		w := word(lk.state.Load())
		users += w.users(format.LockRead) + w.users(format.LockWrite) + w.users(format.LockWriteOnly)
		m.Lock += lk.acquired.Load()
	}
	m.Unlock = m.Lock - min(users, m.Lock)
	return m
}

// Dump writes one line a lock, in key order, as the file client_locks has
// it. See doc/reference/interfaces.md#debug-files.
func (c *Client) Dump(w io.Writer) error {
	locks := c.all()
	slices.SortFunc(locks, func(a, b *Lock) int { return a.Start.Compare(&b.Start) })
	for _, lk := range locks {
		if _, err := io.WriteString(w, lk.line()); err != nil {
			return err
		}
	}
	return nil
}

func (l *Lock) line() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var waiting [format.LockModes]int
	for _, w := range l.waiters {
		waiting[w.mode]++
	}
	s := word(l.state.Load())
	return fmt.Sprintf("start %v end %v refresh_gen %d mode %d waiters: rd %d wr %d wo %d users: rd %d wr %d wo %d\n",
		l.Start, l.End, l.refreshGen.Load(), s.mode(),
		waiting[format.LockRead], waiting[format.LockWrite], waiting[format.LockWriteOnly],
		s.users(format.LockRead), s.users(format.LockWrite), s.users(format.LockWriteOnly))
}
