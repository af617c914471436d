// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import "iter"

// This file runs many copies of sequential code in turns, so that one request can serve the
// next call of all of them.

// Lockstep runs tasks. Only one task runs at any time, so they need no locks among themselves. A
// task must not wait for a lock that another task of its group holds during [Lockstep.Wait].
type Lockstep struct {
	yield func(struct{}) bool // of the task that runs
}

// Run calls task for the numbers below n, in order. Whenever all tasks have finished or wait, it
// calls serve and then continues those that wait.
func (g *Lockstep) Run(n int, task func(i int), serve func()) {
	waiting := make([]func() (struct{}, bool), n)
	for i := range waiting {
		// Each task runs to its end, so none needs to be stopped.
		waiting[i], _ = iter.Pull(func(yield func(struct{}) bool) {
			g.yield = yield
			growStack(i)
			task(i)
		})
	}
	for {
		left := waiting[:0]
		for _, resume := range waiting {
			if _, waits := resume(); waits {
				left = append(left, resume)
			}
		}
		if waiting = left; len(waiting) == 0 {
			return
		}
		serve()
	}
}

// Wait returns after the next call of serve. Only the goroutine of a task may call it.
func (g *Lockstep) Wait() {
	yield := g.yield
	yield(struct{}{})
	g.yield = yield
}

// growStack gives a new task the stack that it is going to need, while that is cheap. The runtime
// would otherwise copy the stack several times, and adjust all its frames each time.
//
//go:noinline
func growStack(i int) byte {
	var frame [6 << 10]byte
	return frame[i%len(frame)]
}
