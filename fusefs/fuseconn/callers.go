// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"strings"
	"sync"
	"time"

	"scoutfs/host/procfs"
)

const (
	// CallersTime is how long requests are counted by caller after a call of [Stats.Callers].
	CallersTime = 10 * time.Second

	threadTime = 100 * time.Millisecond // how long a lookup is valid, since a thread may exec another program
	maxCallers = 1024                   // further ones count as one
	maxKnown   = 4096                   // remembered threads
)

// Caller is a program of a user.
type Caller struct {
	UID     int64  `json:"uid"` // -1: not known
	Program string `json:"program"`
}

// Callers that are no program.
var (
	kernelCaller = Caller{-1, "(kernel)"} // includes threads of PID namespaces that this process cannot see
	goneCaller   = Caller{-1, "(ended)"}
	otherCallers = Caller{-1, "(others)"}
)

// CallerUsage is the sum of the requests of a caller.
type CallerUsage struct {
	Caller
	Usage
}

// callerTable counts requests by caller.
type callerTable struct {
	expiry *time.Timer

	mu      sync.Mutex
	rows    map[Caller]*usage      // guarded by mu
	threads map[uint32]knownThread // guarded by mu
}

type knownThread struct {
	row *usage
	at  time.Duration // the time of the lookup
}

// Callers returns the requests by caller. The first call starts the counting, which ends
// [CallersTime] after the last one: it costs a mutex and reads of /proc.
func (s *Stats) Callers() []CallerUsage {
	t := s.callers.Load()
	if t == nil {
		t = &callerTable{rows: make(map[Caller]*usage), threads: make(map[uint32]knownThread)}
		t.expiry = time.AfterFunc(CallersTime, func() { s.callers.CompareAndSwap(t, nil) })
		s.callers.CompareAndSwap(nil, t)
	}
	t.expiry.Reset(CallersTime)
	t.mu.Lock()
	defer t.mu.Unlock()
	list := make([]CallerUsage, 0, len(t.rows))
	for c, u := range t.rows {
		list = append(list, CallerUsage{c, u.snapshot()})
	}
	return list
}

// of returns the row of a thread.
func (t *callerTable) of(thread uint32, now time.Duration) *usage {
	t.mu.Lock()
	known := t.threads[thread]
	t.mu.Unlock()
	if known.row != nil && now-known.at < threadTime {
		return known.row
	}
	c := callerOf(thread)
	t.mu.Lock()
	defer t.mu.Unlock()
	if c != goneCaller || known.row == nil {
		if t.rows[c] == nil && len(t.rows) >= maxCallers {
			c = otherCallers
		}
		if t.rows[c] == nil {
			t.rows[c] = new(usage)
		}
		known.row = t.rows[c]
	}
	if len(t.threads) >= maxKnown {
		clear(t.threads)
	}
	t.threads[thread] = knownThread{known.row, now}
	return known.row
}

// callerOf looks a thread up. Most requests do not name their user, since the mount may be
// idmapped.
func callerOf(thread uint32) Caller {
	if thread == 0 {
		return kernelCaller
	}
	status, err := procfs.Process(thread).Status()
	if err != nil {
		return goneCaller
	}
	name, err := status.Leader.Name()
	if err != nil {
		return goneCaller
	}
	return Caller{int64(status.FileUID), strings.ToValidUTF8(name, "?")} // a file server acts for its users
}
