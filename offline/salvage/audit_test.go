// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"testing"

	"scoutfs/format"
)

// TestDigests: both index items of an inode have moved to the same new number.
func TestDigests(t *testing.T) {
	a := audit{sums: newDigests(1)}
	for _, isSuspect := range []bool{true, false} {
		for _, seq := range []uint64{3, 141} {
			a.sums.toggle(7, format.KeyMetaSeq(seq, 7), nil)
			a.sums.toggle(7, format.KeyDataSeq(seq, 7), nil)
		}
		if a.isSuspect(7) != isSuspect {
			t.Errorf("suspect: want %v", isSuspect)
		}
	}
}
