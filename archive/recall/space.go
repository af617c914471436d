// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"maps"
	"sync"
	"time"

	"scoutfs/archive/env"
	"scoutfs/client"
)

// spaceLedger keeps the recalls that no application has asked for below a watermark. The volume's
// figure of its use lags, so the ledger adds what was staged meanwhile.
type spaceLedger struct {
	env     *env.Env
	reading env.Lock // is held while the volume is asked, and guards read
	read    time.Time

	mu       sync.Mutex
	space    client.Space    // guarded by mu
	recent   map[int64]int64 // bytes by second; guarded by mu
	reserved int64           // guarded by mu
}

func newSpaceLedger(e *env.Env) *spaceLedger {
	return &spaceLedger{env: e, reading: env.NewLock(1), recent: make(map[int64]int64)}
}

// refresh asks the volume once in a second. With isExact it commits and asks in any case.
func (l *spaceLedger) refresh(isExact bool) error {
	defer l.reading.Acquire()()
	if isExact {
		if err := l.env.Volume.Commit(); err != nil {
			return err
		}
	} else if time.Since(l.read) <= time.Second {
		return nil
	}
	space, err := l.env.Volume.Space()
	if err != nil {
		return err
	}
	l.read = time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	most := space.Used // which has none, some or all of the recent bytes
	for at, n := range l.recent {
		if !isExact && !isCounted(at) {
			most += n
		}
	}
	space.Used = min(max(l.space.Used, space.Used), most)
	l.space = space
	return nil
}

// isCounted reports whether the volume's figure has all that was staged in a second.
func isCounted(second int64) bool { return time.Since(time.Unix(second, 0)) > totalsLag }

// The caller holds l.mu.
func (l *spaceLedger) leftLocked(percent float64) int64 {
	return int64(percent/100*float64(l.space.Total)) - l.space.Used
}

// left returns how many bytes are free below a percentage of the volume, and 0 if that is unknown.
func (l *spaceLedger) left(percent float64) int64 {
	if l.refresh(false) != nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leftLocked(percent)
}

// reserve keeps bytes below a percentage from other reservations, if they fit.
func (l *spaceLedger) reserve(percent float64, bytes int64) (release func(), ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if bytes > l.leftLocked(percent)-l.reserved {
		return nil, false
	}
	l.reserved += bytes
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.reserved -= bytes
	}, true
}

// take counts bytes that were staged.
func (l *spaceLedger) take(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now().Unix()
	if l.recent[now] == 0 {
		maps.DeleteFunc(l.recent, func(at, _ int64) bool { return isCounted(at) })
	}
	l.recent[now] += bytes
	l.space.Used += bytes
}
