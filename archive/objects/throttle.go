// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// firstPause follows a refusal. Each further one is twice as long, up to maxPause, which is
	// below the time after which a caller gives up a silent store.
	firstPause = 25 * time.Millisecond
	maxPause   = 4 * time.Second
	// answerTime is how long a server may take to refuse a request. Only the bytes that follow show
	// that the request is being served.
	answerTime = time.Second
	// maxRefusedTime ends the wait for a server that serves other requests, but never this one.
	maxRefusedTime = 15 * time.Minute
)

// Direction is a kind of requests for which a server may have a limit of its own.
type Direction int

// The directions of requests.
const (
	Read Direction = iota
	Write
)

// Throttle adapts the requests of a process to a server with limits. It repeats a request that the
// server refuses, lets only as many of its direction run at once as the server was serving then,
// and raises that width again while they succeed. The zero value is ready for use.
type Throttle struct {
	mu    sync.Mutex
	lanes [2]lane // by direction; guarded by mu
}

// request is one attempt.
type request struct {
	direction Direction
	isUrgent  bool
	admitted  chan struct{}
	moved     atomic.Pointer[time.Time] // nil until bytes move after answerTime
}

// Starved is the error for a request that was refused for so long that no caller should repeat it.
type Starved struct{ error }

// Unwrap returns the last refusal.
func (s Starved) Unwrap() error { return s.error }

var errNoTurn = Starved{fmt.Errorf("%w with other requests", ErrBusy)}

// Do calls attempt until the server does not refuse it, with [ErrBusy] or ECONNREFUSED. It waits
// for as long as other requests move, and for a busy server also for [Options.Patience]. A caller
// with [Options.Haste] waits only for as long as its own requests move. After a success the request
// counts as running until the caller calls done.
func (t *Throttle) Do(ctx context.Context, d Direction, opts Options,
	attempt func(context.Context) error) (done func(), _ error) {
	began := time.Now()
	lastRefusal := began
	haste := opts.Haste
	for pause := firstPause; ; pause = min(2*pause, maxPause) {
		r, err := t.admit(ctx, d, opts)
		if err != nil {
			return nil, err
		}
		err = attempt(r.watch(ctx, haste))
		if err == nil {
			haste.noteProgress()
			t.accept(d)
			return sync.OnceFunc(func() { t.leave(r, true) }), nil
		}
		isBusy := errors.Is(err, ErrBusy)
		if !isBusy && !errors.Is(err, syscall.ECONNREFUSED) {
			t.leave(r, false)
			return nil, err
		}

		busyFor, gap := t.refuse(r)
		if haste.isOver() || time.Since(began) >= maxRefusedTime {
			return nil, Starved{err}
		}
		mayRunItself := haste != nil && t.hasRunning(d) // its own requests may have the places
		isPatient := isBusy && (mayRunItself || busyFor < opts.patience())
		if !isPatient && !t.hasMovedAfter(lastRefusal, Read, Write) {
			return nil, err
		}
		lastRefusal = time.Now()
		if haste != nil {
			pause = min(pause, answerTime/2)
		}
		ReportProgress(ctx)
		select {
		case <-time.After(pause - rand.N(pause/4)): // requests that were refused together spread out
		case <-gap:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// watch returns a context that notes the progress of the request.
func (r *request) watch(ctx context.Context, haste *Haste) context.Context {
	began := time.Now()
	return WithProgress(ctx, func() {
		if now := time.Now(); now.Sub(began) >= answerTime {
			r.moved.Store(&now)
			haste.noteProgress()
		}
	})
}

// admit waits until another request may run.
func (t *Throttle) admit(ctx context.Context, d Direction, opts Options) (*request, error) {
	r := &request{direction: d, isUrgent: opts.IsUrgent, admitted: make(chan struct{})}
	t.inLane(d, func(l *lane) { l.enqueue(r) })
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
		switch {
		case r.isUrgent && opts.Haste.isOver(): // a job loses nothing in a line that moves
			t.leave(r, false)
			return nil, errNoTurn
		case t.hasMovedAfter(since, d):
			ReportProgress(ctx)
		default:
			t.inLane(d, (*lane).admitExtra)
		}
	}
}

func (t *Throttle) inLane(d Direction, fn func(*lane)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn(&t.lanes[d])
}

func (t *Throttle) accept(d Direction) { t.inLane(d, (*lane).accept) }

// refuse returns for how long the server has accepted no request of that direction, and a channel
// that is closed when the other direction leaves a gap.
func (t *Throttle) refuse(r *request) (busyFor time.Duration, gap <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := &t.lanes[r.direction]
	l.refuse(r)
	if l.gap == nil {
		l.gap = make(chan struct{})
	}
	return time.Since(l.busySince), l.gap
}

func (t *Throttle) leave(r *request, wasServed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := &t.lanes[r.direction]
	l.remove(r)
	if wasServed {
		l.served = time.Now()
		t.leaveGapLocked(r.direction)
	}
	l.admitAll()
}

// leaveGapLocked offers the place of a finished request to the other direction, if that is shut
// out. The server may have one limit for both, and a direction that always has a next request
// would keep all connections.
func (t *Throttle) leaveGapLocked(d Direction) {
	own, other := &t.lanes[d], &t.lanes[1-d]
	if !other.isShutOut() || time.Since(own.yielded) < answerTime {
		return
	}
	close(other.gap)
	other.gap = nil
	own.yielded = time.Now()
	time.AfterFunc(gapTime, func() { t.inLane(d, (*lane).admitAll) })
}

func (t *Throttle) hasRunning(d Direction) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.lanes[d].running) > 0
}

func (t *Throttle) hasMovedAfter(since time.Time, directions ...Direction) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range directions {
		if t.lanes[d].hasMovedAfter(since) {
			return true
		}
	}
	return false
}
