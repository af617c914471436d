// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quorum

import (
	"time"

	"scoutfs/format"
)

// confirming counts this member and those that have just confirmed its term. A member that only
// asks for a leader does not count, since it may not receive anything.
func (c *Core) confirming(now time.Duration) int {
	n := 1
	for slot, m := range c.seen {
		isVote := m.Type == format.QuorumMsgVote
		confirms := isVote || m.Type == format.QuorumMsgHeartbeat || m.Type == msgPresent
		// A follower of the original sends nothing between its vote and its greeting.
		lasts := isVote && c.extended&(1<<slot) == 0 && c.server == Starting
		if confirms && m.Term == c.term && (now-m.At < peerFresh || lasts) {
			n++
		}
	}
	return n
}

func (a *Agent) reportMembers() {
	if a.o.OnConfirming == nil {
		return
	}
	a.mu.Lock()
	n := a.core.confirming(a.now())
	serves := a.core.server == Up
	a.mu.Unlock()
	a.o.OnConfirming(n, serves)
}
