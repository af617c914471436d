// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"context"
	"sync"
	"time"
)

// This file pauses background work between two of its pieces.

// Gate counts the pieces of work that run. The zero value admits all.
type Gate struct {
	mu      sync.Mutex
	running int           // guarded by mu
	resumed chan struct{} // nil unless paused; guarded by mu
}

// Enter begins a piece of work, which Leave ends. It waits while the gate is paused, unless done is
// closed.
func (g *Gate) Enter(done <-chan struct{}) {
	for ended := false; ; {
		g.mu.Lock()
		resumed := g.resumed
		if resumed == nil || ended {
			g.running++
			g.mu.Unlock()
			return
		}
		g.mu.Unlock()
		select {
		case <-resumed:
		case <-done:
			ended = true
		}
	}
}

// TryEnter is Enter unless the gate is paused, and reports whether it has entered.
func (g *Gate) TryEnter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.resumed == nil {
		g.running++
	}
	return g.resumed == nil
}

// Leave ends a piece of work.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
}

// Pause admits no more work until Resume, and reports whether none runs. It may be called again.
func (g *Gate) Pause() (idle bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.resumed == nil {
		g.resumed = make(chan struct{})
	}
	return g.running == 0
}

// Resume admits work again.
func (g *Gate) Resume() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.resumed != nil {
		close(g.resumed)
		g.resumed = nil
	}
}

// Await polls until isDone returns true, and reports whether it did before ctx ended.
func Await(ctx context.Context, isDone func() bool) bool {
	for !isDone() {
		if ctx.Err() != nil {
			return false
		}
		time.Sleep(500 * time.Microsecond)
	}
	return true
}
