// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"sync"
	"time"

	"scoutfs/base/syncs"
)

const (
	minBackoff = time.Second
	maxBackoff = 10 * time.Minute
)

// Health is how the last uses of a destination went.
type Health struct {
	failed chan struct{} // wakes [Set.Watch] when uses begin to fail; may be nil

	mu      sync.Mutex
	failure error         // guarded by mu
	backoff time.Duration // guarded by mu
	retry   time.Time     // guarded by mu
}

// Note records the outcome of a use.
func (h *Health) Note(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failure == nil && err != nil {
		syncs.Wake(h.failed)
	}
	if h.failure = err; err == nil {
		h.backoff, h.retry = 0, time.Time{}
	} else if !time.Now().Before(h.retry) {
		h.backoff = min(max(2*h.backoff, minBackoff), maxBackoff)
		h.retry = time.Now().Add(h.backoff)
	}
}

// Err returns the error of the last use.
func (h *Health) Err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failure
}

// Pause returns how long it takes until another use is worth a try.
func (h *Health) Pause() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(time.Until(h.retry), 0)
}

// IsSuspect reports whether the last use has failed, and is not long ago.
func (h *Health) IsSuspect() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failure != nil && time.Since(h.retry) < maxBackoff
}
