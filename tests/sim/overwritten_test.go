// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/offline/check"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/repair"
	"scoutfs/offline/salvage"
)

// TestOverwrittenWhileMounted zeroes the first MiB of the metadata device under a cluster. All
// mounts end by themselves, and the repaired volume has all that they had synced.
func TestOverwrittenWhileMounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, 1)
		c.onFence = func() { t.Error("a host is to be fenced") }
		all := c.mountAll()
		for i, m := range all {
			a, err := m.Volume().Create(root, 1, fmt.Sprint(i), 0o644)
			c.must(err)
			c.must(m.Volume().Fsync(root, a.Ino))
		}
		meta, data := c.disks[metaDisk].Disk, c.disks[dataDisk].Disk
		zeros := block.AlignedBuf(1 << 20)
		defer block.FreeBuf(zeros)
		clear(zeros)
		c.must(block.WriteAt(meta, zeros, 0))
		for i, m := range all {
			if !arrives(m.Fenced(), time.Minute) {
				t.Errorf("mount %d waits for ever", i)
			}
			m.Abort()
		}

		o := devices.SuperOptions{Write: true, Risk: true, Unused: mkfs.ByCaller}
		_, err := devices.RepairSupers(t.Context(), io.Discard, meta, data, o)
		c.must(err)
		p, err := salvage.Prepare(t.Context(), meta, data, salvage.Options{NoArchive: true})
		c.must(err)
		c.must(p.Apply(mkfs.ByCaller))
		r, err := check.Run(t.Context(), meta, data, check.Options{})
		c.must(err)
		c.must(repair.Apply(t.Context(), meta, &r.Plan, mkfs.ByCaller))

		c.term = 0 // see doc/design/fencing.md#lost-quorum-blocks
		for i, m := range c.mountAll() {
			_, err := m.Volume().Lookup(root, 1, fmt.Sprint(i))
			c.must(err)
		}
		c.closeAll()
	})
}
