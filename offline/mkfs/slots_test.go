// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mkfs_test

import (
	"net/netip"
	"slices"
	"syscall"
	"testing"

	"scoutfs/block"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/offline/check/checktest"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum"
	"scoutfs/tests/rig/simdisk"
)

// led records that a mount has led in a term and died, and that a later mount of its slot has
// ended.
func led(t *testing.T, meta *simdisk.Disk, slot int, rid format.Rid, term format.Term) {
	blkno := format.QuorumBlkno + format.Blkno(slot)
	b := read(t, meta, format.SmallSize, blkno)
	qb, _ := format.Load[format.QuorumBlock](b)
	for i, event := range []int{format.QuorumElect, format.QuorumFence, format.QuorumBegin, format.QuorumEnd} {
		qb.WriteNr++
		qb.Events[event] = format.QuorumEvent{WriteNr: qb.WriteNr, Rid: rid + format.Rid(i/2), Term: term}
	}
	copy(b, format.Bytes(&qb))
	format.SetChecksum(b)
	put(t, meta, int64(blkno)<<format.SmallShift, string(b))
}

// A change of the slots neither hides a leader that has to be fenced, nor brings one back that was.
func TestEarlierLeaders(t *testing.T) {
	meta, data := made(t, 2)
	led(t, meta, 0, 0x10, 3)
	led(t, meta, 1, 0x20, 8)
	suspects := func(d block.Device, next map[int]netip.AddrPort, dead ...int) []quorum.Suspect {
		s, _, err := mkfs.ChangeQuorum(d, next, dead)
		if err != nil {
			t.Fatal(err)
		}
		list, _, err := quorum.Suspects(d, s, 9, 1)
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	if list := suspects(meta.Clone(), slots("", "10.0.0.1:5000")); len(list) != 1 || list[0].Rid != 0x20 {
		t.Errorf("with the slot of the last leader: %+v", list)
	}
	next := slots("10.0.0.1:5000")
	_, _, err := mkfs.ChangeQuorum(meta, next, nil)
	fails(t, err, syscall.EBUSY, "mount 0000000000000020", "add --dead-slot 1")
	if list := suspects(meta, next, 1); len(list) != 0 {
		t.Errorf("without that slot: %+v", list)
	}
	checktest.Verify(t, meta, data)
}

// Whenever the power fails, new slots come with the last term and with the announced deaths.
func TestNewSlotsKnowThePast(t *testing.T) {
	meta, data := made(t, 2)
	begun(t, meta, 1, 0x77)
	put(t, meta, int64(format.QuorumBlkno+3)<<format.SmallShift, "damage")
	change := func(meta, _ block.Device) error {
		_, _, err := mkfs.ChangeQuorum(meta, slots("", "", "", "10.0.0.1:5000"), []int{1})
		return err
	}
	for _, cut := range cutAtEach(t, 1, meta, data, change) {
		if superOf(t, cut[0]).Quorum.Version == 1 {
			if err := change(cut[0], nil); err != nil {
				t.Fatal(err)
			}
		}
		s := superOf(t, cut[0])
		if qb, err := quorum.ReadSlot(cut[0], s.Hdr.Fsid, 3); err != nil || qb.Events[format.QuorumTerm].Term != 5 {
			t.Errorf("the new slot: %+v, %v", qb, err)
		}
		if dead, err := proof.BlocksOf(cut[0], &s).Dead(); err != nil || !slices.Equal(dead, []format.Rid{0x77}) {
			t.Errorf("the dead: %x, %v", dead, err)
		}
		checktest.Verify(t, cut[0], cut[1])
	}
}
