// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"math/rand/v2"
	"testing"
	"time"

	"scoutfs/format"
)

// TestConfirming elects slot 0 with the vote of slot 1, which is then silent.
func TestConfirming(t *testing.T) {
	for _, isOriginal := range []bool{false, true} {
		c := NewCore(0, Config{Present: [format.QuorumSlots]bool{true, true, true}, Rand: rand.New(rand.NewPCG(1, 1))})
		expect := func(when string, now time.Duration, want int) {
			t.Helper()
			if n := c.confirming(now); n != want {
				t.Errorf("original %t, %s: %d members, want %d", isOriginal, when, n, want)
			}
		}
		silent := 2
		if !isOriginal {
			silent = 1
			c.Step(0, Msg{Type: msgFree, From: 1})
		}
		c.stand(0)
		expect("before the vote", 0, 1)
		c.Step(0, Msg{Type: format.QuorumMsgVote, From: 1, Term: 1})
		expect("after the vote", 0, 2)
		expect("while the server starts", time.Minute, silent)
		c.ServerState(time.Minute, Up)
		c.Step(time.Minute, Msg{Type: msgAsk, From: 2, Term: 1})
		expect("with a member that hears no leader", time.Minute, 1)
		c.Step(time.Minute, Msg{Type: msgPresent, From: 2})
		expect("with a follower of an earlier term", time.Minute, 1)
		c.Step(time.Minute, Msg{Type: msgPresent, From: 2, Term: 1})
		expect("with a follower", time.Minute, 2)
	}
}
