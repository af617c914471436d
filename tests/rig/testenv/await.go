// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testenv

import (
	"testing"
	"time"
)

// Patience is how long a test waits for an event that must come. It is long, so that an overloaded
// machine does not fail a test.
const Patience = 2 * time.Minute

// Await waits until holds returns true, and fails the test if that takes longer than [Patience].
// what describes the event. It works in real and in fake time.
func Await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	if !Until(Patience, holds) {
		t.Fatalf("%s: not after %v", what, Patience)
	}
}

// Until waits until holds returns true, and reports whether it did so within the limit. The pause
// between two calls grows from 1 to 20 ms, so that a near event is seen soon and a far one costs
// little. After a slow call, such as one that runs a command, the pause is up to 100 ms.
func Until(limit time.Duration, holds func() bool) bool {
	for start := time.Now(); ; {
		called := time.Now()
		if holds() {
			return true
		}
		waited := time.Since(start)
		if waited > limit {
			return false
		}
		pause := min(waited/16, 20*time.Millisecond)
		time.Sleep(max(time.Millisecond, pause, min(8*time.Since(called), 100*time.Millisecond)))
	}
}
