// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"syscall"

	"scoutfs/mount/mountstate"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/slotchange"
)

// This file follows changes of the quorum slots. See doc/reference/protocol.md#changing-the-slots.

// current is the super block as read by Open, with the newest slots. It must not be changed.
func (m *Mount) current() *format.Super { return cmp.Or(m.changed.Load(), &m.super) }

func (m *Mount) superWith(slots format.QuorumConfig) *format.Super {
	super := m.super
	super.Quorum = slots
	return &super
}

// followSlots reads the super block and takes over its slots. It returns the block even if the
// mount has to keep its old slots.
func (m *Mount) followSlots() (*format.Super, error) {
	for {
		known := m.current()
		super, err := m.cache.ReadSuper()
		if err != nil {
			return nil, err
		}
		if super.Quorum == known.Quorum && super.FmtVers == known.FmtVers {
			return super, nil
		}
		if err := m.mayFollow(super); err != nil {
			return super, err
		}
		if m.replaceSlots(known, super.Quorum) {
			return super, nil
		}
	}
}

// mayFollow keeps a member from leading that has lost its slot, or that an offline change has
// declared dead.
func (m *Mount) mayFollow(super *format.Super) error {
	own := m.ownSlot()
	slot := own.nr
	if slot == mountstate.NoSlot {
		return nil
	}
	dead, err := m.fencing.blocks().Dead()
	if err != nil {
		return err
	}
	hasLostSlot := super.Quorum.Slots[slot].AddrPort() != own.addr
	if hasLostSlot || super.FmtVers != m.super.FmtVers || slices.Contains(dead, m.rid) {
		return block.Refuse(quorum.ErrReconfigured, "the volume was reconfigured, and this mount has lost quorum "+
			"slot %d: see scoutfs quorum-status, and mount again", slot)
	}
	return nil
}

// replaceSlots does nothing if another goroutine has replaced known, since its read may be newer.
func (m *Mount) replaceSlots(known *format.Super, slots format.QuorumConfig) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current() != known {
		return false
	}
	m.changed.Store(m.superWith(slots))
	m.fencing.arbiter.SetVotes(m.fencing.now(), quorum.VotesNeeded(m.slotCount()))
	if a := m.agent.Load(); a != nil {
		a.Kick()
	}
	return true
}

// confirmSlot fails if a mount that is opening has lost its slot. Once the volume lists the mount,
// the slot stays. Errors of the device are left to the steps that need the device.
func (m *Mount) confirmSlot() error {
	if _, err := m.followSlots(); errors.Is(err, quorum.ErrReconfigured) {
		return err
	}
	return nil
}

// slotsAnswer answers a [slotchange.Question].
func (m *Mount) slotsAnswer() [16]uint64 {
	_, _ = m.followSlots() // the version shows a failure
	answer := slotchange.Answer{Version: m.current().Quorum.Version}
	if slot := m.Slot(); slot != mountstate.NoSlot {
		answer.Slot = 1 << slot
	}
	if a := m.agent.Load(); a != nil {
		// After a mount or an election, the first heartbeat may still be to come.
		ctx, cancel := context.WithTimeout(m.ctx, 5*quorum.HeartbeatInterval)
		defer cancel()
		answer.Votes = syncs.Await(ctx, func() bool { return (&clusterView{member: new(a.Status())}).leader() >= 0 })
	}
	return answer.Bits()
}

// TakeSlots implements [quorum.SlotReader].
func (s *serverRunner) TakeSlots() format.QuorumConfig {
	s.elects = s.m.current()
	return s.elects.Quorum
}

// ReadSlots implements [quorum.SlotReader].
func (s *serverRunner) ReadSlots() error {
	_, err := s.m.followSlots()
	return err
}

// serverSlots has the tables with which a server may write. They differ while it commits a change.
type serverSlots struct{ have, next *format.Super }

// acceptSlots is [server.Options].AcceptSlots.
func (s *serverRunner) acceptSlots(have, next format.QuorumConfig) {
	s.slots.Store(&serverSlots{s.m.superWith(have), s.m.superWith(next)})
}

// mayWrite is [quorum.MayWrite] for a server that accepts its own change of the slots, and no
// other.
func (s *serverRunner) mayWrite(ctx context.Context, term format.Term) error {
	slots := s.slots.Load()
	leader := quorum.Leader{Slot: s.m.Slot(), Term: term, Rid: s.m.rid}
	err := quorum.MayWrite(ctx, s.m.dev.meta, slots.have, leader)
	if errors.Is(err, quorum.ErrReconfigured) && slots.next.Quorum != slots.have.Quorum {
		err = quorum.MayWrite(ctx, s.m.dev.meta, slots.next, leader)
	}
	return err
}

// slotsNode is the file through which the command change-quorum-config works.
func (t *statusTree) slotsNode() *Node {
	last := func() any { return cmp.Or(t.slotCall.Load(), new(slotchange.Call)) }
	return JSONNode(slotchange.StatusFile, last).writable(func(b []byte) error {
		call := new(slotchange.Call)
		client := t.m.client.Load()
		switch {
		case t.m.IsSnapshot():
			return syscall.EROFS
		case json.Unmarshal(b, call) != nil || call.Request.Slots.Validate() != nil:
			return syscall.EINVAL
		case client == nil:
			return syscall.ENOTCONN
		}
		t.slotCall.Store(call)
		go func() {
			answered := *call
			answered.Result = slotsResult(client.Call(t.m.ctx, format.CmdChangeSlots, call.Request.Encode()))
			t.slotCall.CompareAndSwap(call, &answered)
		}()
		return nil
	})
}

func slotsResult(resp []byte, err error) *slotchange.Result {
	var r slotchange.Result
	if err == nil {
		r, err = slotchange.DecodeResult(resp)
	}
	if errors.Is(err, syscall.EOPNOTSUPP) {
		r.Obstacle = slotchange.Obstaclef(syscall.EOPNOTSUPP, "the leader runs the original or a release before 0.4, "+
			"which cannot change the slots: upgrade or unmount it")
	} else if err != nil {
		r.Obstacle = slotchange.Obstaclef(syscall.EIO, "the change has not finished (%v): see scoutfs health, and "+
			"run the command again", err)
	}
	return &r
}
