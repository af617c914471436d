// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stats

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// This file limits the rate of log lines that a peer or a failing device can
// cause at any rate. It logs the first event of each kind at once, then at most one a
// minute.

const (
	interval = time.Minute
	maxKinds = 256 // limits memory: a kind may contain the name of a peer
)

// RateLog is safe for concurrent use. Get one from [NewRateLog].
type RateLog struct {
	to *slog.Logger

	mu    sync.Mutex
	kinds map[string]*kind // guarded by mu
}

// kind is the state of one kind of events.
type kind struct {
	last    time.Time // the time of the last line
	dropped int       // events since then
}

// NewRateLog returns a log that writes to the given logger.
func NewRateLog(to *slog.Logger) *RateLog { return &RateLog{to: to, kinds: make(map[string]*kind)} }

// Warn logs a warning unless one of the same kind was logged in the last
// minute. The next line of the kind has the number of dropped ones in left_out.
func (l *RateLog) Warn(kind, msg string, args ...any) { l.log(slog.LevelWarn, kind, msg, args) }

// Info is Warn at level info.
func (l *RateLog) Info(kind, msg string, args ...any) { l.log(slog.LevelInfo, kind, msg, args) }

// Error is Warn at level error.
func (l *RateLog) Error(kind, msg string, args ...any) { l.log(slog.LevelError, kind, msg, args) }

func (l *RateLog) log(level slog.Level, kind, msg string, args []any) {
	dropped, ok := l.admit(kind, time.Now())
	if !ok {
		return
	}
	if dropped > 0 {
		args = append(args[:len(args):len(args)], "left_out", dropped)
	}
	l.to.Log(context.Background(), level, msg, args...)
}

// admit reports whether a line of the kind may be written now, and how many were
// dropped since the last one.
func (l *RateLog) admit(name string, now time.Time) (dropped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.kinds[name]
	if k != nil && now.Sub(k.last) < interval {
		k.dropped++
		return 0, false
	}
	if k == nil {
		if len(l.kinds) >= maxKinds && !l.expireLocked(now) {
			return 0, false
		}
		k = &kind{}
		l.kinds[name] = k
	}
	dropped = k.dropped
	k.last, k.dropped = now, 0
	return dropped, true
}

// expireLocked removes the kinds whose last line is older than a minute. It reports
// whether there were any.
func (l *RateLog) expireLocked(now time.Time) (removed bool) {
	for name, k := range l.kinds {
		if now.Sub(k.last) >= interval {
			delete(l.kinds, name)
			removed = true
		}
	}
	return removed
}
