// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"iter"
	"slices"
	"sync"
)

// This file runs many copies of sequential code in turns, so that one request can serve the
// next call of all of them.

// Lockstep runs tasks. Only one task runs at any time, so they need no locks among themselves. A
// task must not wait for a lock that another task of its group holds during [Lockstep.Wait].
//
// A new coroutine costs more than most tasks, so all runs share them. Coroutines inherit the lock
// of a thread, so none of several goroutines that use a Lockstep in turn may have one.
type Lockstep struct {
	yield      func(waits bool) bool // suspends the task that runs
	task       func(i int)
	next       int // the number of the task that starts
	coroutines []coroutine
}

type coroutine struct {
	resume func() (waits, _ bool)
	stop   func()
}

// Run calls task for the numbers below n, in order. Whenever all tasks have finished or wait, it
// calls serve and then continues those that wait.
func (g *Lockstep) Run(n int, task func(i int), serve func()) {
	g.task = task
	busy := 0
	for g.next = 0; g.next < n; g.next++ { // a task that never waits leaves its warm stack to the next
		if busy == len(g.coroutines) {
			g.addCoroutine()
		}
		if waits, _ := g.coroutines[busy].resume(); waits {
			busy++
		}
	}
	for waiting := slices.Clone(g.coroutines[:busy]); len(waiting) > 0; {
		serve()
		left := waiting[:0]
		for _, c := range waiting {
			if waits, _ := c.resume(); waits {
				left = append(left, c)
			}
		}
		waiting = left
	}
	g.task = nil
}

func (g *Lockstep) addCoroutine() {
	resume, stop := iter.Pull(func(yield func(bool) bool) {
		for isWanted := true; isWanted; isWanted = yield(false) {
			g.yield = yield
			g.task(g.next)
		}
	})
	g.coroutines = append(g.coroutines, coroutine{resume, stop})
}

// Wait returns after the next call of serve. Only the goroutine of a task may call it.
func (g *Lockstep) Wait() {
	yield := g.yield
	yield(true)
	g.yield = yield
}

// Close must follow the last run. Its caller may be locked to a thread.
func (g *Lockstep) Close() {
	var wg sync.WaitGroup
	wg.Go(func() {
		for _, c := range g.coroutines {
			c.stop()
		}
	})
	wg.Wait()
}
