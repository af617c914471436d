// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"slices"
	"time"
)

const (
	// calmTime is how long after its last refusal a server gets any number of requests again.
	calmTime = time.Minute
	// gapTime is the head start that a lane gives to the other one.
	gapTime = 50 * time.Millisecond
)

// lane is the requests of one direction. The lock of its [Throttle] guards all fields.
type lane struct {
	width     int // 0 for no limit
	successes int // since the width has changed
	running   []*request
	waiting   []*request    // the urgent ones come first
	admitted  time.Time     // when the last request began
	served    time.Time     // when the server last accepted or finished a request
	refused   time.Time     // when it last refused one
	busySince time.Time     // its first refusal after it has accepted a request
	yielded   time.Time     // when the lane last left a gap
	gap       chan struct{} // refused requests wait for it; nil if none was refused since the last gap
}

func (l *lane) enqueue(r *request) {
	if time.Since(l.refused) >= calmTime {
		l.width = 0
		l.busySince = time.Time{}
	}
	place := len(l.waiting)
	for r.isUrgent && place > 0 && !l.waiting[place-1].isUrgent {
		place--
	}
	l.waiting = slices.Insert(l.waiting, place, r)
	l.admitAll()
}

func (l *lane) admitAll() {
	if time.Since(l.yielded) < gapTime {
		return
	}
	for len(l.waiting) > 0 && (l.width == 0 || len(l.running) < l.width) {
		l.admitFirst()
	}
}

func (l *lane) admitFirst() {
	r := l.waiting[0]
	l.waiting = l.waiting[1:]
	l.running = append(l.running, r)
	l.admitted = time.Now()
	close(r.admitted)
}

// admitExtra exceeds the width while all running requests stand still. Their callers may be waiting
// for another request before they read on.
func (l *lane) admitExtra() {
	if len(l.waiting) > 0 && time.Since(l.admitted) >= answerTime {
		l.admitFirst()
	}
}

// accept widens by a quarter when as many requests have succeeded as may run at once.
func (l *lane) accept() {
	const widest = 1 << 12 // more than the streams of any policy
	l.served = time.Now()
	l.busySince = time.Time{}
	l.successes++
	if l.width > 0 && l.successes >= l.width {
		l.width = min(l.width+l.width/4+1, widest)
		l.successes = 0
		l.admitAll()
	}
}

// refuse narrows the width.
func (l *lane) refuse(r *request) {
	l.remove(r)
	if others := max(len(l.running), 1); l.width == 0 || others < l.width {
		l.width = others
	}
	l.successes = 0
	l.refused = time.Now()
	if l.busySince.IsZero() {
		l.busySince = l.refused
	}
	l.admitAll()
}

func (l *lane) remove(r *request) {
	isIt := func(other *request) bool { return other == r }
	l.running = slices.DeleteFunc(l.running, isIt)
	l.waiting = slices.DeleteFunc(l.waiting, isIt)
}

// isShutOut reports whether a refused request may still be waiting, while none runs.
func (l *lane) isShutOut() bool {
	return l.gap != nil && len(l.running) == 0 && !l.busySince.IsZero() && time.Since(l.refused) <= maxPause
}

func (l *lane) hasMovedAfter(since time.Time) bool {
	return l.served.After(since) || slices.ContainsFunc(l.running, func(r *request) bool {
		moved := r.moved.Load()
		return moved != nil && moved.After(since)
	})
}
