// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"time"

	"scoutfs/client/rundir"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/owners"
)

// This file samples the totals of a daemon's requests, and turns them into rates and latencies.

// Grouping says what a row stands for.
type Grouping string

// Only root can read the groupings by user and by program.
const (
	ByOperation Grouping = "op"
	ByUser      Grouping = "user"
	ByProgram   Grouping = "program" // one group for each program of each user
)

// Totals are the requests that a daemon has counted, by the name of their row.
type Totals map[string]fuseconn.Usage

// TopReader returns a function that reads the current totals of the mount with an ID.
func TopReader(runDir rundir.Dir, id string, by Grouping) func() (Totals, error) {
	if by == ByOperation {
		return func() (Totals, error) {
			totals, err := rundir.ReadStatus[Totals](filepath.Join(runDir.StatusTree(id), RequestsFile))
			if err != nil {
				return nil, err
			}
			return *totals, nil
		}
	}
	return func() (Totals, error) {
		path := filepath.Join(runDir.DebugTree(id), CallersFile)
		callers, err := rundir.ReadStatus[[]fuseconn.CallerUsage](path)
		if err != nil {
			return nil, err
		}
		return sumCallers(*callers, by), nil
	}
}

func sumCallers(callers []fuseconn.CallerUsage, by Grouping) Totals {
	totals := Totals{}
	for _, c := range callers {
		name := c.Program
		if c.UID >= 0 {
			name = userName(c.UID)
			if by == ByProgram {
				name += "/" + c.Program
			}
		}
		sum := totals[name]
		sum.Add(c.Usage)
		totals[name] = sum
	}
	return totals
}

// userName returns the number of a user who has no name.
func userName(uid int64) string { return cmp.Or(owners.Users.Name(uint32(uid)), fmt.Sprint(uid)) }

// Frames returns a frame at the end of each interval, until read fails.
func Frames(read func() (Totals, error), interval time.Duration) iter.Seq2[*Frame, error] {
	return func(yield func(*Frame, error) bool) {
		before, err := read()
		for begun := time.Now(); err == nil; {
			var now Totals
			if now, err = readAt(read, begun.Add(interval)); err != nil {
				break
			}
			frame := newFrame(before, now, time.Since(begun))
			before, begun = now, frame.Time
			if !yield(frame, nil) {
				return
			}
		}
		yield(nil, err)
	}
}

// readAt reads at the end of an interval, and often enough before it that the daemon goes on
// counting.
func readAt(read func() (Totals, error), end time.Time) (Totals, error) {
	for {
		time.Sleep(min(time.Until(end), fuseconn.CallersTime/3))
		if totals, err := read(); err != nil || !time.Now().Before(end) {
			return totals, err
		}
	}
}

// Frame is one interval. The rows with the most time in the daemon come first. Scripts read its
// JSON.
type Frame struct {
	Time     time.Time `json:"time"` // the end of the frame's interval
	Interval float64   `json:"interval_secs"`
	Rows     []Row     `json:"rows"`
}

// Row has the requests of an operation, a user or a program in a [Frame].
type Row struct {
	Name     string  `json:"name"`
	Requests float64 `json:"requests_per_sec"`
	Read     float64 `json:"read_bytes_per_sec"`
	Written  float64 `json:"written_bytes_per_sec"`
	Mean     float64 `json:"mean_secs"`
	P50      float64 `json:"p50_secs"`
	P99      float64 `json:"p99_secs"`
}

func newFrame(before, now Totals, interval time.Duration) *Frame {
	f := &Frame{Time: time.Now(), Interval: interval.Seconds(), Rows: []Row{}}
	rate := func(now, before uint64) float64 {
		if now >= before { // otherwise the daemon has begun to count anew
			now -= before
		}
		return float64(now) / f.Interval
	}
	for name, u := range now {
		old := before[name]
		if c := u.Since(old.Counts); c.Count() > 0 {
			f.Rows = append(f.Rows, Row{name, rate(c.Count(), 0), rate(u.Read, old.Read), rate(u.Written, old.Written),
				float64(c.Micros) / 1e6 / float64(c.Count()), c.Quantile(0.5).Seconds(), c.Quantile(0.99).Seconds()})
		}
	}
	slices.SortFunc(f.Rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(b.Mean*b.Requests, a.Mean*a.Requests), cmp.Compare(a.Name, b.Name))
	})
	return f
}
