// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stamp

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/internal/test/simdisk"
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
