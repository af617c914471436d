// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build sim

package sim_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
	"scoutfs/offline/repair"
	"scoutfs/quorum"
)

// loseSlots destroys quorum blocks of a volume without mounts, and repairs it.
func (c *cluster) loseSlots(unused mkfs.Proof, slots ...int) {
	meta := c.disks[metaDisk].Disk
	zeros := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(zeros)
	clear(zeros)
	for _, slot := range slots {
		c.must(block.WriteAt(meta, zeros, (int64(format.QuorumBlkno)+int64(slot))<<format.SmallShift))
	}
	r, err := check.Run(c.t.Context(), meta, c.disks[dataDisk].Disk, check.Options{})
	c.must(err)
	c.must(repair.Apply(c.t.Context(), meta, &r.Plan, unused))
}

// The cluster fails the test if a server has the term of an earlier one.
func TestLostSlotsKeepTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, seeds(t, 1, 1)[0], 3, 0)
		for range 2 {
			c.mountAll()
			c.closeAll()
		}
		c.loseSlots(mkfs.ByVolume, 0, 1, 2)
		c.mountAll()
		c.closeAll()
	})
}

// The lost block was the only one to say that an earlier leader is fenced.
func TestLostSlotRepeatsNoFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, seeds(t, 1, 1)[0], 3, 0)
		all := c.leaderFirst(c.mountAll())
		done := c.strike(all[0], all[1])
		time.Sleep(20 * time.Second)
		next := c.leaderFirst(all[1:])[0]
		c.must(requestOf(next, all[0].Rid()).Child("fenced").Write([]byte("1")))
		<-done
		slot := c.processOf(next).h.slot
		c.closeAll()
		c.loseSlots(mkfs.ByCaller, slot)
		super := next.Super()
		list, _, err := quorum.Suspects(c.disks[metaDisk].Disk, &super, math.MaxUint64, 0)
		if err != nil || len(list) > 0 {
			t.Errorf("the next leader would fence %+v: %v", list, err)
		}
		c.mountAll()
		c.closeAll()
	})
}

// A leader that still waits for a fence has written no stamp, so its term can be used again.
func TestLostSlotsReviveNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, seeds(t, 1, 1)[0], 3, 0)
		meta := c.disks[metaDisk].Disk
		super, err := block.ReadSuper(meta)
		c.must(err)
		blocks := proof.BlocksOf(meta, super)
		c.must(blocks.SetRequests(1, []proof.Request{proof.NewRequest(7, c.hosts[0].addr, server.ReasonLeader)}))
		c.loseSlots(mkfs.ByVolume, 0, 1, 2)
		if list, err := blocks.Requests(1); err != nil || len(list) > 0 {
			t.Errorf("%d requests are left: %v", len(list), err)
		}
		all := c.mountAll()
		time.Sleep(10 * time.Second)
		for _, m := range all {
			if requestOf(m, 7) != nil {
				t.Error("a follower would switch a healthy host off")
			}
		}
		c.closeAll()
	})
}
