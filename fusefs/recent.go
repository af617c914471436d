// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"sync"
	"time"
)

// recentAge is how long the daemon relies on what it has found out about a thread.
const recentAge = 100 * time.Millisecond

// recent remembers what /proc has shown about threads. Reading it for each call would cost more
// than the call itself.
type recent[K comparable, T any] struct {
	mu      sync.Mutex
	until   time.Time // guarded by mu
	answers map[K]T   // guarded by mu
}

// get calls look, unless that has just succeeded for the key.
func (w *recent[K, T]) get(key K, look func() (T, error)) (T, error) {
	w.mu.Lock()
	if now := time.Now(); now.After(w.until) {
		w.until = now.Add(recentAge)
		w.answers = make(map[K]T)
	}
	answers := w.answers
	answer, isKnown := answers[key]
	w.mu.Unlock()
	if isKnown {
		return answer, nil
	}
	answer, err := look()
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		answers[key] = answer
	}
	return answer, err
}
