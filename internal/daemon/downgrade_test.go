// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"testing"

	"scoutfs/format"
)

func TestRegisteredMountRefusesEarlierPrograms(t *testing.T) {
	for rid, want := range map[format.Rid]bool{0x12345678905c07f5: true, 0x1234567890abcdef: false} {
		if got := needsNewCluster(&format.QuorumConfig{}, rid); got != want {
			t.Errorf("rid %x: %v", uint64(rid), got)
		}
	}
}
