// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stamp

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// TestPulsesInOneBlock has mounts that begin in the same block, and write just after each other.
func TestPulsesInOneBlock(t *testing.T) {
	for _, mounts := range []format.Rid{2, 12, 40} {
		synctest.Test(t, func(t *testing.T) {
			p := Pair{Meta: simdisk.New(1<<20, simdisk.Options{}), Data: simdisk.New(1<<20, simdisk.Options{}), Fsid: 5}
			var rids []format.Rid
			for i := range mounts {
				rids = append(rids, 9+i*pulseCount)
				go p.Pulse(t.Context(), rids[i], func() bool { return true })
				time.Sleep(Interval / 40)
			}
			time.Sleep(30*Interval + time.Millisecond)
			heard, err := Listen(t.Context(), p.Data, p.Fsid, rids)
			if err != nil || len(heard) != len(rids) {
				t.Errorf("%d of %d mounts were heard: %v", len(heard), len(rids), err)
			}
		})
	}
}

// A host takes the slot of a silent mount, also while another mount pulses in that mount's block.
func TestDeadMountInSharedBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const dead, living = 9, 9 + pulseCount
		p := Pair{Meta: simdisk.New(1<<20, simdisk.Options{}), Data: simdisk.New(1<<20, simdisk.Options{}), Fsid: 5}
		go p.Pulse(t.Context(), living, func() bool { return true })
		for _, rid := range []format.Rid{dead, living} {
			if lives, err := p.Hears(t.Context(), rid); err != nil || lives != (rid == living) {
				t.Errorf("mount %d lives: %v, %v", rid, lives, err)
			}
		}
	})
}
