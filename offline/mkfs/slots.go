// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mkfs

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"syscall"

	"scoutfs/block"
	"scoutfs/fence/proof"
	"scoutfs/fence/stamp"
	"scoutfs/format"
	"scoutfs/quorum"
)

// ChangeQuorum replaces all quorum slots of an unmounted volume. changed is false if it
// had these already: then it may be in use. s is the super block.
//
// dead has the slots whose mounts cannot write any more. ChangeQuorum announces their deaths and
// ends their records before it changes the slots. If that leaves no slot in use, the volume may
// still list mounts: the next server waits until they return or are fenced, and keeps what they
// have committed. A mount with the old slots may still run if it was declared dead wrongly, or
// began during the change. [quorum.MayWrite] then does not let its server write.
//
// After a crash the volume has all its old slots or all new ones.
// See doc/guide/mounts.md#change-the-quorum-slots and doc/reference/protocol.md#quorum-slots.
func ChangeQuorum(
	meta block.Device, slots map[int]netip.AddrPort, dead []int,
) (s *format.Super, changed bool, err error) {
	if s, _, err = block.ReadSupers(meta, nil); err != nil {
		return nil, false, err
	}
	var next format.QuorumConfig
	if err := setSlots(&next, slots); err != nil {
		return nil, false, err
	}
	for _, slot := range dead {
		if slot < 0 || slot >= format.QuorumSlots {
			return nil, false, invalid(nil, "there is no quorum slot %d that could be dead, they are 0 to %d", slot,
				format.QuorumSlots-1)
		}
	}
	if len(dead) == 0 && sameSlots(&s.Quorum, &next) {
		return s, false, nil
	}
	if s, err = withoutMembers(meta, dead); err != nil {
		return nil, false, err
	}
	c := slotChange{meta: meta, super: s, next: slots, dead: dead}
	if err := c.prepareBlocks(); err != nil {
		return nil, false, err
	}
	if sameSlots(&s.Quorum, &next) {
		return s, false, nil
	}
	next.Version = s.Quorum.Version + 1
	s.Quorum, s.Hdr.Seq = next, 1
	return s, true, block.WriteSuper(meta, s)
}

func sameSlots(a, b *format.QuorumConfig) bool {
	for i := range a.Slots {
		if a.Slots[i].AddrPort() != b.Slots[i].AddrPort() {
			return false
		}
	}
	return true
}

// withoutMembers makes sure that no server can run, and returns the super block as it is then.
func withoutMembers(meta block.Device, dead []int) (*format.Super, error) {
	if err := claim(meta); err != nil {
		return nil, err
	}
	if err := checkNoMembers(meta, dead); err != nil {
		return nil, err
	}
	if err := stamp.CheckIdle(context.Background(), meta); err != nil { // a slot in dead may live
		return nil, err
	}
	s, _, err := block.ReadSupers(meta, nil)
	return s, err
}

// checkNoMembers is [CheckUnused]. If any slot is dead, only the mounts of the other slots count.
func checkNoMembers(meta block.Device, dead []int) error {
	err := CheckUnused(meta, dead)
	used := new(InUseError)
	if len(dead) == 0 || !errors.As(err, &used) {
		return err
	}
	used.Users = slices.DeleteFunc(used.Users, func(u User) bool { return u.Slot < 0 || slices.Contains(dead, u.Slot) })
	if len(used.Users) > 0 {
		return used
	}
	return nil
}

// slotChange prepares the quorum blocks for other slots. Members read only the blocks of the
// volume's slots, so the new slots have to take over what the old ones have recorded. Each write
// leaves the volume usable with its old slots too.
type slotChange struct {
	meta  block.Device
	super *format.Super
	next  map[int]netip.AddrPort
	dead  []int

	blocks [format.QuorumSlots]*format.QuorumBlock // nil if damaged, or neither old nor new
	last   format.QuorumEvent                      // the event with the greatest term
	fenced format.Term                             // the leaders of all smaller terms have stopped
}

func (c *slotChange) prepareBlocks() error {
	if err := c.read(); err != nil {
		return err
	}
	dead, err := c.deadMounts()
	if err != nil {
		return err
	}
	if err := proof.BlocksOf(c.meta, c.super).AddDead(dead...); err != nil {
		return err
	}
	for slot := range c.blocks {
		if err := c.settle(slot); err != nil {
			return fail(c.meta, err, "cannot write the block of quorum slot %d", slot)
		}
	}
	return nil
}

func (c *slotChange) isOld(slot int) bool { return c.super.Quorum.Slots[slot].AddrPort().IsValid() }

func (c *slotChange) isNew(slot int) bool { return c.next[slot].IsValid() }

func (c *slotChange) read() error {
	for slot := range c.blocks {
		if !c.isOld(slot) && !c.isNew(slot) {
			continue
		}
		qb, err := quorum.ReadSlot(c.meta, c.super.Hdr.Fsid, slot)
		if damaged := new(format.CorruptError); errors.As(err, &damaged) {
			continue
		}
		if err != nil {
			return err
		}
		c.blocks[slot] = &qb
		for _, ev := range qb.Events {
			if ev.Rid != 0 && ev.Term > c.last.Term {
				c.last = ev
			}
		}
		if c.isOld(slot) {
			c.fenced = max(c.fenced, qb.Events[format.QuorumFence].Term)
		}
	}
	return nil
}

// leaders returns the mounts that have led in an old slot, and have neither stopped nor been
// fenced.
func (c *slotChange) leaders(slot int, qb *format.QuorumBlock) (rids []format.Rid) {
	events := &qb.Events
	for _, ev := range []format.QuorumEvent{events[format.QuorumElect], events[format.QuorumFence]} {
		if c.isOld(slot) && ev.Term > events[format.QuorumStop].Term && ev.Term >= c.fenced {
			rids = append(rids, ev.Rid)
		}
	}
	return rids
}

// deadMounts returns the mounts of the dead slots. It refuses to drop another slot whose leader the
// next one would have to fence.
func (c *slotChange) deadMounts() (rids []format.Rid, err error) {
	for slot, qb := range c.blocks {
		if qb == nil {
			continue
		}
		mounts := c.leaders(slot, qb)
		if qb.InUse() && c.isOld(slot) {
			mounts = append(mounts, qb.Events[format.QuorumBegin].Rid)
		}
		if slices.Contains(c.dead, slot) {
			rids = append(rids, mounts...)
		} else if len(mounts) > 0 && (qb.InUse() || !c.isNew(slot)) {
			return nil, fail(c.meta, syscall.EBUSY, "mount %016x of quorum slot %d may still lead the volume: "+
				"make sure that it cannot write any more, then add --dead-slot %[2]d", uint64(mounts[0]), slot)
		}
	}
	return rids, nil
}

// settle closes the records of the mounts of a slot that are known to have stopped. It also gives a
// new slot the last term, because mounts, stamps and fence requests tell leaders apart by their
// terms.
func (c *slotChange) settle(slot int) error {
	var err error
	switch found := c.blocks[slot]; {
	case found == nil && !c.isNew(slot):
		return nil
	case found == nil:
		err = quorum.ResetSlot(c.meta, c.super, slot)
	case found.InUse():
		err = quorum.EndSlot(c.meta, c.super, slot)
	}
	if err != nil {
		return err
	}
	qb, err := quorum.ReadSlot(c.meta, c.super.Hdr.Fsid, slot)
	if err != nil {
		return err
	}
	written := qb.WriteNr
	record := func(event int, from format.QuorumEvent) {
		qb.WriteNr++
		qb.Events[event] = format.QuorumEvent{WriteNr: qb.WriteNr, Rid: from.Rid, Term: from.Term}
	}
	if c.isNew(slot) && qb.Events[format.QuorumTerm].Term < c.last.Term {
		record(format.QuorumTerm, c.last)
	}
	stopped := slices.Contains(c.dead, slot) || len(c.leaders(slot, &qb)) == 0
	if elect := qb.Events[format.QuorumElect]; stopped && elect.Term > qb.Events[format.QuorumStop].Term {
		record(format.QuorumStop, elect)
	}
	if qb.WriteNr == written {
		return nil
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	clear(buf)
	copy(buf, format.Bytes(&qb))
	format.SetChecksum(buf)
	off := int64(qb.Hdr.Blkno) << format.SmallShift
	return block.WriteFlushAt(c.meta, buf, off)
}
