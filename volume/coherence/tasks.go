// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"time"

	"scoutfs/base/syncs"
)

// Tasks starts and blocks the goroutines of this package. All waits go through it, so that the
// search of the tests can choose the order in which they end.
type Tasks interface {
	// Go calls fn in a new task.
	Go(fn func())
	// After calls fn in a new task when delay has passed.
	After(delay time.Duration, fn func())
	// Wait returns when a or b is closed, or after limit. The channels may be nil.
	Wait(limit time.Duration, a, b <-chan struct{})
}

// noLimit is the limit of a wait that only its channels can end.
const noLimit time.Duration = -1

// Goroutines are the [Tasks] of a real mount.
type Goroutines struct{}

// Go implements [Tasks].
func (Goroutines) Go(fn func()) { go fn() }

// After implements [Tasks].
func (Goroutines) After(delay time.Duration, fn func()) { time.AfterFunc(delay, fn) }

// Wait implements [Tasks].
func (Goroutines) Wait(limit time.Duration, a, b <-chan struct{}) {
	var late <-chan time.Time
	if limit != noLimit {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		late = timer.C
	}
	select {
	case <-a:
	case <-b:
	case <-late:
	}
}

// turns is a mutex that may be held while the kernel blocks. Tasks get it in the order in which
// they ask for it.
type turns struct {
	mu   sync.Mutex
	last chan struct{} // closed when the last turn has finished; guarded by mu
}

// take waits for the earlier turns. Closing the result finishes this one.
func (t *turns) take(tasks Tasks) chan<- struct{} {
	own := make(chan struct{})
	t.mu.Lock()
	previous := t.last
	t.last = own
	t.mu.Unlock()
	if previous != nil && !syncs.IsClosed(previous) {
		tasks.Wait(noLimit, previous, nil)
	}
	return own
}
