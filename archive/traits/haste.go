// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package traits

import (
	"context"
	"sync/atomic"
	"time"
)

// HasteTime is how long a reader that has another copy waits for a server that gives it nothing.
const HasteTime = 3 * time.Second

// Haste is what the requests for one copy share, if their reader has another copy to turn to. The
// methods accept nil, which is the haste of all other callers.
type Haste struct {
	began time.Time
	moved atomic.Int64 // how long after began the server last gave the reader something
}

type hasteKey struct{}

// WithOtherCopy returns a context with a new [Haste], and without [Patience].
func WithOtherCopy(ctx context.Context) context.Context {
	return context.WithValue(WithPatience(ctx, 0), hasteKey{}, &Haste{began: time.Now()})
}

// HasteOf returns the haste of [WithOtherCopy], or nil.
func HasteOf(ctx context.Context) *Haste {
	h, _ := ctx.Value(hasteKey{}).(*Haste)
	return h
}

// NoteProgress says that the server has accepted a request of the reader, or has sent bytes for it.
func (h *Haste) NoteProgress() {
	if h != nil {
		h.moved.Store(int64(time.Since(h.began)))
	}
}

// IsOver reports whether the reader has got nothing for [HasteTime].
func (h *Haste) IsOver() bool {
	return h != nil && time.Since(h.began)-time.Duration(h.moved.Load()) >= HasteTime
}
