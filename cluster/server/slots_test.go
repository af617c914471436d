// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"testing"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/quorum"
)

// An earlier leader commits another table just after the search for earlier leaders has read the
// super block, or before that.
func TestStartWithChangedSlots(t *testing.T) {
	for _, late := range []bool{false, true} {
		v := newVolume(t, 3)
		next := v.readSuper()
		next.Quorum.Version++
		next.Quorum.Slots[2] = format.Inet{}
		must(t, block.WriteSuper(v.meta, next))
		_, err := v.tryStart(func(o *server.Options) {
			if late {
				o.AcceptSlots = func(_, _ format.QuorumConfig) {}
				o.Suspects = func() ([]quorum.Suspect, bool, error) { return nil, false, nil }
			}
		})
		if !errors.Is(err, quorum.ErrReconfigured) {
			t.Errorf("late=%t: %v", late, err)
		}
		v.check()
	}
}
