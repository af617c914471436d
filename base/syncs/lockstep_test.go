// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
)

func TestTurns(t *testing.T) {
	var g Lockstep
	defer g.Close()
	var story string
	g.Run(3, func(i int) {
		for range i {
			story += fmt.Sprint(i)
			g.Wait()
		}
		story += fmt.Sprintf("(%d)", i)
	}, func() { story += " serve " })
	if want := "(0)12 serve (1)2 serve (2)"; story != want {
		t.Errorf("got %q, want %q", story, want)
	}
}

func TestRunsShareCoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if Close leaves one behind
		var g Lockstep
		defer g.Close()
		task := func(int) { g.Wait() }
		if n := testing.AllocsPerRun(20, func() { g.Run(256, task, func() {}) }); n != 1 {
			t.Errorf("a run makes %v allocations", n)
		}
	})
}

// The runtime ends the process if a locked thread stops a coroutine that an unlocked one has made.
func TestLockstepClosesOnLockedThread(t *testing.T) {
	var g Lockstep
	served := 0
	g.Run(2, func(int) { g.Wait() }, func() { served++ })
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if g.Close(); served != 1 {
		t.Errorf("%d calls of serve", served)
	}
}
