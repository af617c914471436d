// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"math"
	"syscall"
	"time"

	"scoutfs/format"
)

// arrivals counts the waits for offline data that have begun, so that an agent need not poll.
type arrivals struct {
	count uint32        // has 31 bits, which is what an ioctl can return
	next  chan struct{} // is closed by the next arrival; nil while no caller waits for that
}

func (a *arrivals) add() {
	a.count = (a.count + 1) & math.MaxInt32
	if a.next != nil {
		close(a.next)
		a.next = nil
	}
}

// arrivalsSince returns the count, and while that equals seen a channel that is closed when it
// changes.
func (w *waiters) arrivalsSince(seen uint32) (count uint32, next <-chan struct{}, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed != nil || w.arrivals.count != seen {
		return w.arrivals.count, nil, w.closed
	}
	if w.arrivals.next == nil {
		w.arrivals.next = make(chan struct{})
	}
	return seen, w.arrivals.next, nil
}

// AwaitWaiters returns a count that changes whenever [Volume.DataWaiting] gets a new waiter. While
// the count equals seen, the call waits for at most limit. It fails with EINTR if the caller is
// interrupted, and with [ErrRestart] during [Volume.RestartWaits].
func (v *Volume) AwaitWaiters(c *Caller, seen uint32, limit time.Duration) (uint32, error) {
	count, next, err := v.waits.arrivalsSince(seen)
	if next == nil {
		return count, err
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-next:
	case <-timer.C:
	case <-c.Done():
		return 0, syscall.EINTR
	case <-v.waits.onRestart():
		return 0, ErrRestart
	}
	count, _, err = v.waits.arrivalsSince(seen)
	return count, err
}

// WakeAgents changes the count of [Volume.AwaitWaiters], so that all its calls return.
func (v *Volume) WakeAgents() {
	v.waits.mu.Lock()
	defer v.waits.mu.Unlock()
	v.waits.arrivals.add()
}

// FirstWaiter returns the user and the thread of the first listed call that waits for offline data
// of ino.
func (v *Volume) FirstWaiter(ino format.Ino) (uid uint32, thread int32, ok bool) {
	v.waits.mu.Lock()
	defer v.waits.mu.Unlock()
	for _, t := range v.waits.m[ino] {
		if t.isListed() {
			return t.uid, t.thread, true
		}
	}
	return 0, 0, false
}
