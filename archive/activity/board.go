// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package activity

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"scoutfs/format"
)

// Transfer is a row of `scoutfs archive top`.
type Transfer struct {
	Kind        string    `json:"kind"` // recall, heal, copy, repack, verify, or write for an application
	Host        string    `json:"host,omitempty"`
	Destination string    `json:"destination,omitempty"`
	User        *uint32   `json:"user,omitempty"`  // the user who has asked for it
	Owner       *uint32   `json:"owner,omitempty"` // the owner of Path
	Request     string    `json:"request,omitempty"`
	Path        string    `json:"path,omitempty"`        // the file that is in work
	RawPath     []byte    `json:"path_base64,omitempty"` // the same, if it is not UTF-8
	Since       time.Time `json:"since,omitzero"`
	Files       int64     `json:"files"`
	FilesDone   int64     `json:"files_done"`
	Bytes       int64     `json:"bytes"`
	BytesDone   int64     `json:"bytes_done"`
	Rate        int64     `json:"bytes_per_sec"`
	SecondsLeft int64     `json:"secs_left,omitempty"` // 0 if that is unknown
	WaitsFor    string    `json:"waits_for,omitempty"`
}

// IsObstacle reports whether the row is no transfer, but a pause or a failing destination. It is
// not known how many copies wait for it.
func (t *Transfer) IsObstacle() bool { return t.Kind == Copy && t.Host == "" }

// What a transfer can wait for.
const (
	ForTurn        = "its turn"
	ForRateLimit   = "the rate limit"
	ForSpace       = "free space"
	ForColdStore   = "a cold store"
	ForCartridge   = "a cartridge"
	ForDestination = "a destination that fails"
	ForAgent       = "an agent"
	ForResume      = "the end of the pause"
)

const (
	// briefWait is how long a wait is shown that is repeated in short steps.
	briefWait = 2 * time.Second
	// requestMemory is how long a worker reports what it has done for a request.
	requestMemory = time.Minute
	// rateWindow is about the time over which a rate is averaged.
	rateWindow = 5 * time.Second
)

// Board has the transfers of a process. The zero value is empty.
type Board struct {
	mu       sync.Mutex
	running  map[*Live]bool
	paused   map[format.Ino]*Live // the transfers between two attempts, keyed by their first file
	requests map[string]*requestCount
}

type requestCount struct {
	Amount
	changed time.Time
}

// Live is a transfer on a board. Its methods do nothing for nil.
type Live struct {
	board *Board
	first format.Ino
	began time.Time

	// The lock of the board guards the rest.
	row       Transfer
	owner     uint32
	count     counter
	waitEnds  time.Time // zero if the wait lasts until another call
	sampled   time.Time
	lastBytes int64
	rate      float64
}

type liveKey struct{}

// Begin shows a transfer until [Live.End]. It replaces an earlier attempt with the same first file.
// The layers below find it in the context.
func (b *Board) Begin(ctx context.Context, first format.Ino, row Transfer) (context.Context, *Live) {
	l := &Live{board: b, first: first, row: row, began: time.Now(), sampled: time.Now()}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.running == nil {
		b.running = make(map[*Live]bool)
		b.paused = make(map[format.Ino]*Live)
		b.requests = make(map[string]*requestCount)
	}
	if earlier := b.paused[first]; earlier != nil {
		l.row.Since = earlier.row.Since
		delete(b.paused, first)
	}
	b.running[l] = true
	return context.WithValue(ctx, liveKey{}, l), l
}

// Of returns the transfer of a context, or nil.
func Of(ctx context.Context) *Live {
	l, _ := ctx.Value(liveKey{}).(*Live)
	return l
}

func (l *Live) change(fn func()) {
	if l != nil {
		l.board.mu.Lock()
		defer l.board.mu.Unlock()
		fn()
	}
}

// Reach names the file that is in work.
func (l *Live) Reach(path string, owner uint32, destination string) {
	l.change(func() {
		l.row.Path = path
		l.owner = owner
		l.row.Destination = destination
	})
}

// Advance counts bytes of a file that is not finished.
func (l *Live) Advance(n int) { l.change(func() { l.count.advance(int64(n)) }) }

// Finish counts a file.
func (l *Live) Finish(size int64) {
	l.change(func() {
		l.count.finish(size)
		if name := l.row.Request; name != "" {
			count := cmp.Or(l.board.requests[name], new(requestCount))
			count.Add(size)
			count.changed = time.Now()
			l.board.requests[name] = count
		}
	})
}

// Wait says what the transfer waits for, until the next call. "" is nothing.
func (l *Live) Wait(what string) { l.waitUntil(what, time.Time{}) }

// WaitBriefly is [Live.Wait] for a wait that is repeated in short steps.
func (l *Live) WaitBriefly(what string) { l.waitUntil(what, time.Now().Add(briefWait)) }

func (l *Live) waitUntil(what string, end time.Time) {
	l.change(func() {
		l.row.WaitsFor = what
		l.waitEnds = end
	})
}

// End removes the transfer, unless it is postponed.
func (l *Live) End() { l.change(func() { delete(l.board.running, l) }) }

// Postpone goes on showing the transfer for the pause until its next attempt.
func (l *Live) Postpone(what string, pause time.Duration) {
	l.waitUntil(what, time.Now().Add(pause+briefWait))
	l.change(func() {
		delete(l.board.running, l)
		l.board.paused[l.first] = l
	})
}

// Snapshot returns the transfers, and what the process has done for each recent request.
func (b *Board) Snapshot() (rows []Transfer, requests map[string]Amount) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(b.paused, func(_ format.Ino, l *Live) bool { return now.After(l.waitEnds) })
	requests = make(map[string]Amount)
	for l := range b.running {
		if name := l.row.Request; name != "" {
			requests[name] = Amount{Bytes: requests[name].Bytes + l.count.partial}
		}
		rows = append(rows, l.sample(now))
	}
	for name, count := range b.requests {
		running, isRunning := requests[name]
		if !isRunning && now.Sub(count.changed) > requestMemory {
			delete(b.requests, name)
			continue
		}
		requests[name] = Amount{count.Files, count.Bytes + running.Bytes}
	}
	for _, l := range b.paused {
		l.rate = 0
		rows = append(rows, l.sample(now))
	}
	slices.SortFunc(rows, Compare)
	return rows, requests
}

// sample returns the row, with a moving average as its rate.
func (l *Live) sample(now time.Time) Transfer {
	row, done := l.row, l.count.done()
	if passed := now.Sub(l.sampled).Seconds(); passed > 0 {
		weight := min(passed/min(now.Sub(l.began), rateWindow).Seconds(), 1)
		l.rate += weight * (float64(done.Bytes-l.lastBytes)/passed - l.rate)
		l.sampled = now
		l.lastBytes = done.Bytes
	}
	row.FilesDone = done.Files
	row.BytesDone = min(done.Bytes, row.Bytes)
	row.Rate = int64(l.rate)
	if row.Rate > 0 {
		row.SecondsLeft = (row.Bytes-row.BytesDone)/row.Rate + 1
	}
	if row.Path != "" {
		row.Owner = new(l.owner)
	}
	if !l.waitEnds.IsZero() && now.After(l.waitEnds) {
		row.WaitsFor = ""
	}
	return row
}

// Compare sorts what a user waits for first, and then the oldest first.
func Compare(x, y Transfer) int {
	rank := func(t *Transfer) int {
		switch {
		case t.User == nil:
			return 2
		case t.Request != "":
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(&x), rank(&y)), x.Since.Compare(y.Since), cmp.Compare(x.Path, y.Path))
}
