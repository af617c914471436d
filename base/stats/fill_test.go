// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stats

import (
	"sync/atomic"
	"testing"
	"time"
)

type table[N any] struct {
	Reads, Writes N
	Wait          time.Duration
}

func TestFill(t *testing.T) {
	var live struct {
		table[atomic.Int64]
		private atomic.Int64
	}
	live.Reads.Add(3)
	live.Writes.Add(-1)
	live.private.Add(1)
	got := table[int64]{Wait: time.Second}
	Fill(&got, &live)
	if got != (table[int64]{3, -1, time.Second}) {
		t.Errorf("got %+v", got)
	}
}
