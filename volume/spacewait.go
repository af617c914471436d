// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/alloc"
	"scoutfs/format"
)

// A call that finds no data blocks may wait for an archive to release some. The server does not
// announce free blocks: a mount gets them with a commit, which each attempt causes. So only one of
// the waiting calls tries again after each pause, and the others follow when it has found blocks.
// See doc/reference/semantics.md#waiting-for-space.

// spacePause is the time between two attempts of a mount's waiting calls.
const spacePause = 250 * time.Millisecond

// spaceWaits is what the calls share that wait for data blocks.
type spaceWaits struct {
	calls atomic.Int64 // counts each call from its first wait until it returns

	mu      sync.Mutex
	starts  map[time.Time]int // how many of the calls have waited since each time; guarded by mu
	nextTry time.Time         // guarded by mu
	found   chan struct{}     // closed when a call has found blocks; may be nil; guarded by mu
}

// SpaceWaiters returns how many calls of this mount wait for free data blocks. Those that a file
// server repeats count as one.
func (v *Volume) SpaceWaiters() int {
	n := int(v.space.calls.Load())
	if _, isWaiting := v.placeholders.spaceWait(); isWaiting {
		n++
	}
	return n
}

// subscribe returns the channel that the next broadcast closes.
func subscribe(ch *chan struct{}) <-chan struct{} {
	if *ch == nil {
		*ch = make(chan struct{})
	}
	return *ch
}

func broadcast(ch *chan struct{}) {
	if *ch != nil {
		close(*ch)
		*ch = nil
	}
}

func (w *spaceWaits) onFound() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return subscribe(&w.found)
}

func (w *spaceWaits) announceFound() {
	w.mu.Lock()
	defer w.mu.Unlock()
	broadcast(&w.found)
}

// takeTurn reports whether the caller is the one that tries again for this pause.
func (w *spaceWaits) takeTurn() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if now.Before(w.nextTry) {
		return false
	}
	w.nextTry = now.Add(spacePause)
	return true
}

// allocData is [txn.Tx.AllocDataAt]. It notes a lack of data blocks, since low metadata is ENOSPC
// too.
func (o *op) allocData(at alloc.Place, want uint64) (format.Blkno, uint64, error) {
	blkno, got, err := o.tx.AllocDataAt(at, want)
	o.noData = errors.Is(err, syscall.ENOSPC)
	return blkno, got, err
}

// spaceWaiter is one call's wait for data blocks. The zero value has not begun.
type spaceWaiter struct {
	since time.Time
	last  bool // the wait is over, and the result of the next attempt counts
}

// mayWaitForSpace reports whether a call whose attempt has failed with err waits for data blocks.
// The first time it counts the call, and endSpaceWait has to follow.
func (o *op) mayWaitForSpace(w *spaceWaiter, err error) bool {
	if !o.noData || !errors.Is(err, syscall.ENOSPC) || w.last || o.isWriteback || o.v.tun.SpaceWait.Load() == 0 {
		return false
	}
	if !w.since.IsZero() {
		return true
	}
	all := &o.v.space
	all.calls.Add(1)
	w.since = time.Now()
	all.countStart(w.since, 1)
	return true
}

// endSpaceWait follows the last attempt of a call, whose result is err.
func (o *op) endSpaceWait(w *spaceWaiter, err error) {
	if w.since.IsZero() {
		return
	}
	all := &o.v.space
	all.calls.Add(-1)
	all.countStart(w.since, -1)
	if err == nil {
		all.announceFound()
	}
}

// sleepForSpace returns nil when it is time for the next attempt of a call.
func (o *op) sleepForSpace(w *spaceWaiter, abandoned <-chan struct{}) error {
	v := o.v
	o.setAsleep(true)
	defer o.setAsleep(false)
	found, tick := v.space.onFound(), time.NewTicker(spacePause)
	defer tick.Stop()
	for {
		left := time.Duration(v.tun.SpaceWait.Load()) - time.Since(w.since) // the option may change
		if w.last = left <= 0; w.last {
			return nil
		}
		select {
		case <-tick.C:
			if v.space.takeTurn() {
				return nil
			}
		case <-found:
			return nil
		case <-time.After(left):
		case <-v.waits.onRestart():
			return ErrRestart
		case <-v.stopped:
			return v.waits.closedWith()
		case <-abandoned:
			return syscall.EINTR
		case <-o.c.Done():
			return syscall.EINTR
		}
	}
}
