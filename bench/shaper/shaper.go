// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package shaper gives an imitated server the link and the limits of a real one. The buckets of the
// tests, of the simulation and of the benchmarks share it.
package shaper

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"scoutfs/base/syncs"
)

// Limits are those of a server. Each is 0 for no limit.
type Limits struct {
	Link        int64 // bytes a second in each direction, for all requests together
	Connections int   // requests that are served at once

	// These two are counted as Ceph does. Tokens come steadily, up to those of one period. A
	// request is refused unless there are tokens, and its bytes may then exceed them.
	Requests int
	Bytes    int64
	Period   time.Duration
}

// Direction is one of the two of a link.
type Direction int

// The directions, as the client sees them.
const (
	Up Direction = iota
	Down
)

// Counts say what a server has done.
type Counts struct {
	Bytes   [2]int64 // by direction
	Refused int
}

// Shaper applies limits. The zero value has none.
type Shaper struct {
	mu       sync.Mutex
	limits   Limits       // guarded by mu
	counts   Counts       // guarded by mu
	open     int          // the requests that are being served; guarded by mu
	requests float64      // tokens; guarded by mu
	bytes    float64      // tokens; guarded by mu
	filled   time.Time    // when tokens were last added; guarded by mu
	free     [2]time.Time // when the link will have moved all bytes so far; guarded by mu
}

// Set changes the limits, and starts the counts again.
func (s *Shaper) Set(l Limits) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limits = l
	s.counts = Counts{}
	s.requests = float64(l.Requests)
	s.bytes = float64(l.Bytes)
	s.filled = time.Now()
}

// Counts returns the counts since [Shaper.Set].
func (s *Shaper) Counts() Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

// Admit reports whether a request is served. The caller must then call done once.
func (s *Shaper) Admit() (done func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.limits
	if l.Period > 0 {
		periods := float64(time.Since(s.filled)) / float64(l.Period)
		s.requests = min(s.requests+periods*float64(l.Requests), float64(l.Requests))
		s.bytes = min(s.bytes+periods*float64(l.Bytes), float64(l.Bytes))
		s.filled = time.Now()
	}
	lacksTokens := l.Requests > 0 && s.requests < 1 || l.Bytes > 0 && s.bytes <= 0
	if lacksTokens || l.Connections > 0 && s.open >= l.Connections {
		s.counts.Refused++
		return nil, false
	}
	s.requests--
	s.open++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.open--
	}, true
}

// slack is how much of a pause the link makes up for, since a sleep may end late.
const slack = 10 * time.Millisecond

// Chunk returns how many of n bytes a transfer should move at once, so that transfers take turns.
func (s *Shaper) Chunk(n int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limits.Link == 0 {
		return n
	}
	return min(n, int(s.limits.Link/256)+1)
}

// Move counts n bytes, and waits until the link has moved them.
func (s *Shaper) Move(ctx context.Context, d Direction, n int) error {
	delay := s.charge(d, n)
	if delay <= 0 {
		return nil
	}
	syncs.Sleep(ctx, delay)
	return ctx.Err()
}

func (s *Shaper) charge(d Direction, n int) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.Bytes[d] += int64(n)
	s.bytes = max(s.bytes-float64(n), -2*float64(s.limits.Bytes))
	if s.limits.Link == 0 {
		return 0
	}
	if earliest := time.Now().Add(-slack); s.free[d].Before(earliest) {
		s.free[d] = earliest
	}
	s.free[d] = s.free[d].Add(time.Duration(n) * time.Second / time.Duration(s.limits.Link))
	return time.Until(s.free[d])
}

// Serve passes a request of S3 to a handler through the link, or answers "slow down".
func (s *Shaper) Serve(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
	done, ok := s.Admit()
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
		fmt.Fprint(w, "<Error><Code>SlowDown</Code></Error>")
		return
	}
	defer done()
	shaped := *r
	shaped.Body = body{r.Body, s, r.Context()}
	serve(response{w, s, r.Context()}, &shaped)
}

type body struct {
	io.ReadCloser
	shaper *Shaper
	ctx    context.Context
}

func (b body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p[:b.shaper.Chunk(len(p))])
	if err := b.shaper.Move(b.ctx, Up, n); err != nil {
		return 0, err
	}
	return n, err
}

type response struct {
	http.ResponseWriter
	shaper *Shaper
	ctx    context.Context
}

func (r response) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		n := r.shaper.Chunk(len(p) - written)
		if err := r.shaper.Move(r.ctx, Down, n); err != nil {
			return written, err
		}
		n, err = r.ResponseWriter.Write(p[written:][:n])
		written += n
		if flusher, ok := r.ResponseWriter.(http.Flusher); ok && written < len(p) { // a buffer would hide the pace
			flusher.Flush()
		}
	}
	return written, err
}
