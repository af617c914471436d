// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package pipeline

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/archive/internal/traits"
)

const (
	// firstPause follows a refusal. Each further one is twice as long, up to maxPause, which is
	// below the time after which a caller gives up a silent store.
	firstPause = 25 * time.Millisecond
	maxPause   = 4 * time.Second
	// answerTime is how long a server may take to refuse a request. Only the bytes that follow show
	// that the request is being served.
	answerTime = time.Second
	// calmTime is how long after its last refusal a server gets any number of requests again.
	calmTime = time.Minute
	// maxRefusedTime ends the wait for a server that serves other requests, but never this one.
	maxRefusedTime = 15 * time.Minute
)

// Throttle adapts the requests of a process to a server with limits. It repeats a request that the
// server refuses, lets only as many run at once as the server was serving then, and raises that
// width again while they succeed. The zero value is ready for use.
type Throttle struct {
	mu        sync.Mutex
	width     int        // 0 for no limit; guarded by mu
	successes int        // since the width has changed; guarded by mu
	running   []*request // guarded by mu
	waiting   []*request // the urgent ones come first; guarded by mu
	admitted  time.Time  // when the last request began; guarded by mu
	served    time.Time  // when the server last accepted or finished a request; guarded by mu
	refused   time.Time  // when it last refused one; guarded by mu
	busySince time.Time  // its first refusal after served; guarded by mu
}

// request is one attempt.
type request struct {
	isUrgent bool
	admitted chan struct{}
	moved    atomic.Pointer[time.Time] // nil until bytes move after answerTime
}

// Starved is the error for a request that was refused for so long that no caller should repeat it.
type Starved struct{ error }

// Unwrap returns the last refusal.
func (s Starved) Unwrap() error { return s.error }

// Do calls attempt until the server does not refuse it, with [traits.ErrBusy] or ECONNREFUSED. It
// waits for as long as other requests move, and for a busy server also for the [traits.Patience] of
// ctx. After a success the request counts as running until the caller calls done.
func (t *Throttle) Do(ctx context.Context, attempt func(context.Context) error) (done func(), _ error) {
	began := time.Now()
	lastRefusal := began
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		r, err := t.admit(ctx)
		if err != nil {
			return nil, err
		}
		err = attempt(r.watch(ctx))
		if err == nil {
			t.accept()
			return sync.OnceFunc(func() { t.leave(r, true) }), nil
		}
		isBusy := errors.Is(err, traits.ErrBusy)
		if !isBusy && !errors.Is(err, syscall.ECONNREFUSED) {
			t.leave(r, false)
			return nil, err
		}

		busyFor := t.refuse(r)
		isPatient := isBusy && busyFor < traits.Patience(ctx)
		if !isPatient && !t.hasMovedAfter(lastRefusal) {
			return nil, err
		}
		lastRefusal = time.Now()
		if time.Since(began) >= maxRefusedTime {
			return nil, Starved{err}
		}
		traits.ReportProgress(ctx)
		select {
		case <-time.After(pause - rand.N(pause/4)): // requests that were refused together spread out
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// watch returns a context that notes the progress of the request.
func (r *request) watch(ctx context.Context) context.Context {
	began := time.Now()
	return traits.WithProgress(ctx, func() {
		if now := time.Now(); now.Sub(began) >= answerTime {
			r.moved.Store(&now)
		}
	})
}

// admit waits until another request may run.
func (t *Throttle) admit(ctx context.Context) (*request, error) {
	r := &request{isUrgent: traits.IsUrgent(ctx), admitted: make(chan struct{})}
	t.enqueue(r)
	for {
		since := time.Now()
		select {
		case <-r.admitted:
			return r, nil
		case <-ctx.Done():
			t.leave(r, false)
			return nil, ctx.Err()
		case <-time.After(answerTime):
		}
		if t.hasMovedAfter(since) {
			traits.ReportProgress(ctx)
		} else {
			t.admitExtra()
		}
	}
}

func (t *Throttle) enqueue(r *request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.refused) >= calmTime {
		t.width = 0
		t.busySince = time.Time{}
	}
	place := len(t.waiting)
	for r.isUrgent && place > 0 && !t.waiting[place-1].isUrgent {
		place--
	}
	t.waiting = slices.Insert(t.waiting, place, r)
	t.admitAllLocked()
}

func (t *Throttle) admitAllLocked() {
	for len(t.waiting) > 0 && (t.width == 0 || len(t.running) < t.width) {
		t.admitFirstLocked()
	}
}

func (t *Throttle) admitFirstLocked() {
	r := t.waiting[0]
	t.waiting = t.waiting[1:]
	t.running = append(t.running, r)
	t.admitted = time.Now()
	close(r.admitted)
}

// admitExtra exceeds the width while all running requests stand still. Their callers may be waiting
// for another request before they read on.
func (t *Throttle) admitExtra() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) > 0 && time.Since(t.admitted) >= answerTime {
		t.admitFirstLocked()
	}
}

// accept widens by a quarter when as many requests have succeeded as may run at once.
func (t *Throttle) accept() {
	const widest = 1 << 12 // more than the streams of any policy
	t.mu.Lock()
	defer t.mu.Unlock()
	t.served = time.Now()
	t.busySince = time.Time{}
	t.successes++
	if t.width > 0 && t.successes >= t.width {
		t.width = min(t.width+t.width/4+1, widest)
		t.successes = 0
		t.admitAllLocked()
	}
}

// refuse narrows the width, and returns for how long the server has accepted no request.
func (t *Throttle) refuse(r *request) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(r)
	if others := max(len(t.running), 1); t.width == 0 || others < t.width {
		t.width = others
	}
	t.successes = 0
	t.refused = time.Now()
	if t.busySince.IsZero() {
		t.busySince = t.refused
	}
	t.admitAllLocked()
	return time.Since(t.busySince)
}

func (t *Throttle) leave(r *request, wasServed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if wasServed {
		t.served = time.Now()
	}
	t.removeLocked(r)
	t.admitAllLocked()
}

func (t *Throttle) removeLocked(r *request) {
	isIt := func(other *request) bool { return other == r }
	t.running = slices.DeleteFunc(t.running, isIt)
	t.waiting = slices.DeleteFunc(t.waiting, isIt)
}

func (t *Throttle) hasMovedAfter(since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.served.After(since) || slices.ContainsFunc(t.running, func(r *request) bool {
		moved := r.moved.Load()
		return moved != nil && moved.After(since)
	})
}
