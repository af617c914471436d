// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package syncs

import (
	"fmt"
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
