// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"sync"
	"time"
)

// This file reads values from sources that may hang, for callers that must not.

// Sample is the last result of a source. At most one read runs at a time, however long it takes.
// The zero value is ready, and safe for concurrent use.
type Sample[T any] struct {
	mu      sync.Mutex
	last    T             // guarded by mu
	ended   time.Time     // the end of the read that produced last; guarded by mu
	reading chan struct{} // closed when last is new; nil while nothing reads; guarded by mu
}

// Get returns a result that is younger than maxAge, or calls read and waits for it up to limit.
// Then it returns the last result with fresh false, and the read goes on in the background.
func (v *Sample[T]) Get(maxAge, limit time.Duration, read func() T) (value T, fresh bool) {
	v.mu.Lock()
	if !v.ended.IsZero() && time.Since(v.ended) < maxAge {
		defer v.mu.Unlock()
		return v.last, true
	}
	if v.reading == nil {
		v.reading = make(chan struct{})
		go func(done chan struct{}) {
			value := read()
			v.mu.Lock()
			v.last, v.ended, v.reading = value, time.Now(), nil
			v.mu.Unlock()
			close(done)
		}(v.reading)
	}
	done := v.reading
	v.mu.Unlock()
	select {
	case <-done:
		fresh = true
	case <-time.After(limit):
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.last, fresh
}
