// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"testing"
	"time"
)

// TestOnlySlowDevicesLengthenTurns: one slow handover, such as the first after a long transaction,
// must not make the other mounts wait for ten times as long.
func TestOnlySlowDevicesLengthenTurns(t *testing.T) {
	const longest, slow, fast = 100 * time.Millisecond, 50 * time.Millisecond, 5 * time.Millisecond
	var ts turns
	for i, step := range []struct{ handover, want time.Duration }{
		{slow, longest}, {slow, longest}, {slow, turnFactor * slow}, {fast, longest}, {slow, longest},
	} {
		ts.noteHandover(step.handover)
		if got := ts.length(longest, 0); got != step.want {
			t.Errorf("after handover %d a turn lasts %v, want %v", i, got, step.want)
		}
	}
}
