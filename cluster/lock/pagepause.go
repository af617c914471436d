// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import "time"

// firstPagePause is how long the revoke gate is closed before page users first have to wait.
const firstPagePause = 20 * time.Millisecond

// pagePauseLocked returns how long a page user has to wait at the revoke gate, 0 if it may pass.
//
// Page users have to pass, because a user of the lock may wait for them. But if they always did,
// those of several threads would overlap, and the revocation would never start. So the gate keeps
// them out for the first half of periods that double.
func (l *Lock) pagePauseLocked() time.Duration {
	if word(l.state.Load())&revokeGateBit == 0 {
		return 0
	}
	closed := time.Since(l.gated)
	for period := firstPagePause; period <= closed; period *= 2 {
		if end := period + period/2; closed < end {
			return end - closed
		}
	}
	return 0
}
