// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "time"

// rejoinTime is how long a waiter may take to look at its inode again.
const rejoinTime = 5 * time.Second

// waitStarts carries the start of a wait over to the next attempt of its call. Each change of the
// inode and each revocation wakes the waiters, and a deferred read then returns as a new call.
type waitStarts struct {
	recent, older map[waitPlace]wokenWait // two generations, so that old entries go away at no cost
	turned        time.Time
}

type waitPlace struct{ ino, iblock uint64 }

type wokenWait struct{ since, woken time.Time }

func (t *waiter) place() waitPlace { return waitPlace{uint64(t.ino), t.iblock} }

func (t *waiter) isListed() bool { return t.op != waitPages && !t.hidden }

// keep notes a waiter that is woken although its data may still be offline.
func (s *waitStarts) keep(t *waiter) {
	if t.op != waitPages {
		s.keepAt(t.place(), t.since)
	}
}

func (s *waitStarts) keepAt(place waitPlace, since time.Time) {
	now := time.Now()
	if now.Sub(s.turned) > rejoinTime {
		s.recent, s.older, s.turned = make(map[waitPlace]wokenWait), s.recent, now
	}
	if earlier := s.startAt(place); earlier.Before(since) {
		since = earlier
	}
	s.recent[place] = wokenWait{since, now}
}

// startAt returns since when a new waiter counts as waiting.
func (s *waitStarts) startAt(place waitPlace) time.Time {
	now := time.Now()
	w, ok := s.recent[place]
	if !ok {
		w, ok = s.older[place]
	}
	if ok && now.Sub(w.woken) <= rejoinTime {
		return w.since
	}
	return now
}

func (w *waiters) longest() (d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for _, list := range w.m {
		for _, t := range list {
			if t.isListed() {
				d = max(d, now.Sub(t.since))
			}
		}
	}
	return d
}

func (w *spaceWaits) countStart(since time.Time, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.starts == nil {
		w.starts = make(map[time.Time]int)
	}
	if w.starts[since] += n; w.starts[since] == 0 {
		delete(w.starts, since)
	}
}

func (w *spaceWaits) longest() (d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for since := range w.starts {
		d = max(d, time.Since(since))
	}
	return d
}

// LongestWaits returns how long the calls of this mount that have waited longest have done so by
// now, for offline data and for free data blocks. A time is 0 if no call waits.
func (v *Volume) LongestWaits() (data, space time.Duration) {
	repeated, _ := v.placeholders.spaceWait()
	return v.waits.longest(), max(v.space.longest(), repeated)
}
