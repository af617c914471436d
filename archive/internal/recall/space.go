// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"maps"
	"time"

	"scoutfs/archive/internal/env"
	"scoutfs/internal/client"
)

// spaceLedger keeps the recall of neighbours below the high watermark. The volume's figure of its
// use lags, so the ledger adds what was staged meanwhile.
type spaceLedger struct {
	env *env.Env

	lock   env.Lock // guards the rest
	space  client.Space
	read   time.Time       // of space
	recent map[int64]int64 // bytes by second
}

func newSpaceLedger(e *env.Env) *spaceLedger {
	return &spaceLedger{env: e, lock: env.NewLock(1), recent: make(map[int64]int64)}
}

// left returns how many bytes are free below a percentage of the volume, and 0 if that is unknown.
func (l *spaceLedger) left(percent float64) int64 {
	defer l.lock.Acquire()()
	if time.Since(l.read) > time.Second {
		space, err := l.env.Volume.Space()
		if err != nil {
			return 0
		}
		l.space, l.read = space, time.Now()
		maps.DeleteFunc(l.recent, func(at, _ int64) bool { return time.Since(time.Unix(at, 0)) > totalsLag })
	}
	left := int64(percent/100*float64(l.space.Total)) - l.space.Used
	for _, n := range l.recent {
		left -= n
	}
	return left
}

// take counts bytes that were staged.
func (l *spaceLedger) take(bytes int64) {
	defer l.lock.Acquire()()
	l.recent[time.Now().Unix()] += bytes
}
