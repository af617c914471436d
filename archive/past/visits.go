// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"maps"
	"sync"
	"time"

	"scoutfs/base/text"
)

// VisitPause is how long programs must leave a time alone before its visit ends. It is below a
// minute, so that a job of cron finds a new time at each run.
const VisitPause = 30 * time.Second

// visit is a period in which programs use a time.
type visit struct {
	at    time.Time
	began time.Time
	holds int       // open files, open directories and running questions; guarded by visits.mu
	left  time.Time // when the last hold has ended; guarded by visits.mu
}

func (v *visit) isOver() bool { return v.holds == 0 && time.Since(v.left) > VisitPause }

// visits has the times that are in use.
type visits struct {
	mu     sync.Mutex
	byTime map[time.Time]*visit // keyed by the time in UTC; guarded by mu
	byName map[string]*visit    // guarded by mu
	swept  time.Time            // guarded by mu
}

// touchLocked begins or prolongs the visit of a time.
func (vs *visits) touchLocked(at time.Time) *visit {
	if time.Since(vs.swept) > VisitPause {
		maps.DeleteFunc(vs.byTime, func(_ time.Time, v *visit) bool { return v.isOver() })
		maps.DeleteFunc(vs.byName, func(_ string, v *visit) bool { return v.isOver() })
		vs.swept = time.Now()
	}
	v := vs.byTime[at.UTC()]
	if v == nil || v.isOver() {
		v = &visit{at: at, began: time.Now()}
		vs.byTime[at.UTC()] = v
	}
	v.left = time.Now()
	return v
}

func (vs *visits) hold(at time.Time) (_ *visit, release func()) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	v := vs.touchLocked(at)
	v.holds++
	return v, func() {
		vs.mu.Lock()
		defer vs.mu.Unlock()
		v.holds--
		v.left = time.Now()
	}
}

func (vs *visits) isHeld(v *visit) bool {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	return v.holds > 0
}

// unname lets the names of a time that cannot be shown move on.
func (vs *visits) unname(at time.Time) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	maps.DeleteFunc(vs.byName, func(_ string, v *visit) bool { return v.at.Equal(at) })
}

// Hold keeps a time in use for an open directory. A [Reader] does that itself.
func (l *Library) Hold(at time.Time) (release func()) {
	_, release = l.visits.hold(at)
	return release
}

// TimeOf returns the time that a name stands for. A name such as "1d ago" keeps its time for as
// long as that is in use, and each call counts as a use.
func (l *Library) TimeOf(name string) (time.Time, error) {
	at, err := text.ParseMoment(name, l.env.Now().Round(0))
	if err != nil {
		return at, ErrNotFound
	}
	vs := &l.visits
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if v := vs.byName[name]; v != nil && !v.isOver() {
		at = v.at
	}
	vs.byName[name] = vs.touchLocked(at)
	return at, nil
}
