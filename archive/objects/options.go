// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/archive/pipeline"
)

// Options say how a store serves one call. A store ignores those that it has no use for.
type Options struct {
	// Patience is how long the call waits for a busy server that accepts no request at all. The
	// default is [LongPatience].
	Patience time.Duration
	// Haste replaces Patience for a reader that has another copy to turn to.
	Haste *Haste
	// IsUrgent says that an application waits for the call.
	IsUrgent bool
	// IsUnmarked lets a store be listed and read although it lacks its marker. An object that seems
	// to be missing then proves nothing.
	IsUnmarked bool
	// ReadsMarker says that the caller of [Open] reads the marker next. That shows whether a bucket
	// exists, so the store needs no request of its own.
	ReadsMarker bool

	// Reads with the same Versions fail instead of mixing two versions of an object. A store keeps
	// there, by key, what the first response has said.
	Versions *sync.Map
	// Yields makes a download leave the link to others for as long as it returns true.
	Yields func() bool
	// Epoch makes a read use nothing that package sealed has cached in an earlier epoch.
	Epoch uint64

	// SizeHint is the greatest size that a Put of unknown size may reach.
	SizeHint int64
	// Streams upload the parts of a Put, and Compressors compress its frames. By default a Put has
	// a few of its own.
	Streams, Compressors *pipeline.Streams
}

const (
	// LongPatience outlasts the limits of servers. They count by the minute, and a large request
	// can use up the limits of several minutes.
	LongPatience = 5 * time.Minute
	// NoPatience is for a caller that has another destination to turn to.
	NoPatience time.Duration = -1
)

func (o Options) patience() time.Duration {
	if o.Haste != nil {
		return NoPatience
	}
	return cmp.Or(o.Patience, LongPatience)
}

// HasteTime is how long a reader that has another copy waits for a server that gives it nothing.
const HasteTime = 3 * time.Second

// Haste is what the requests for one copy share, if their reader has another copy to turn to. The
// methods accept nil, which is the haste of all other callers.
type Haste struct {
	began time.Time
	moved atomic.Int64 // how long after began the server last gave the reader something
}

// NewHaste returns the haste of a reader that begins now.
func NewHaste() *Haste { return &Haste{began: time.Now()} }

// noteProgress says that the server has accepted a request of the reader, or has sent bytes for it.
func (h *Haste) noteProgress() {
	if h != nil {
		h.moved.Store(int64(time.Since(h.began)))
	}
}

// isOver reports whether the reader has got nothing for [HasteTime].
func (h *Haste) isOver() bool {
	return h != nil && time.Since(h.began)-time.Duration(h.moved.Load()) >= HasteTime
}

const (
	// briefResponse is how long a response may flow without yielding. One that is over by then has
	// not met a full link, and is cheaper to finish than to ask for again.
	briefResponse = 100 * time.Millisecond
	yieldPoll     = 20 * time.Millisecond
)

// MustYield reports whether a store should close a response that began at a time, await its turn,
// and ask for the rest. A response that is merely not read would go on filling the socket's buffer.
func (o Options) MustYield(began time.Time) bool {
	return o.Yields != nil && time.Since(began) >= briefResponse && o.Yields()
}

// AwaitTurn returns when a download need not yield any more, or ctx has ended.
func (o Options) AwaitTurn(ctx context.Context) {
	for ctx.Err() == nil && o.MustYield(time.Time{}) {
		ReportProgress(ctx)
		time.Sleep(yieldPoll)
	}
}
