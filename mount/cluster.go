// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum"
)

// silentAfter is how long a live member can go without a received heartbeat: followers send one a
// second, leaders ten.
const silentAfter = 3 * time.Second

// clusterView holds the sources from which a [mountstate.Cluster] is derived.
type clusterView struct {
	super  *format.Super
	blocks slotBlocks
	old    bool           // the device does not answer, so blocks may be old or missing
	member *quorum.Status // nil: no member
	server format.Term    // the term of the server that answers, or 0 if none does
	found  *quorum.Leader // the server that the mount contacted last; may be nil
}

// slotBlocks are the quorum blocks by slot, nil if unreadable.
type slotBlocks [format.QuorumSlots]*format.QuorumBlock

func readSlots(dev block.Device, super *format.Super) (blocks slotBlocks) {
	for slot := range blocks {
		if _, ok := quorum.SlotAddr(&super.Quorum, slot); !ok {
			continue
		}
		if qb, err := quorum.ReadSlot(dev, super.Hdr.Fsid, slot); err == nil {
			blocks[slot] = &qb
		}
	}
	return blocks
}

// leader returns the slot of the leader, or -1. A member knows the leader by its heartbeats; any
// other mount by the term of the server that answers it.
func (v *clusterView) leader() int {
	if v.member != nil {
		if v.member.Role == quorum.RoleLeader {
			return v.member.Slot
		}
		for slot, p := range v.member.Peers {
			if p.RecvType == format.QuorumMsgHeartbeat && p.RecvTerm != 0 && p.RecvTerm == v.member.Term &&
				p.RecvAgo < silentAfter {
				return slot
			}
		}
		return -1
	}
	if v.old && v.found != nil && v.found.Term == v.server {
		return v.found.Slot
	}
	for slot, qb := range v.blocks {
		if qb != nil && v.server != 0 && qb.Events[format.QuorumElect].Term == v.server {
			return slot
		}
	}
	return -1
}

func (v *clusterView) status() mountstate.Cluster {
	s := mountstate.Cluster{Fsid: text.Hex16(v.super.Hdr.Fsid)}
	if v.member != nil {
		s.Slot, s.Term = &v.member.Slot, v.member.Term
	}
	leader := v.leader()
	if leader >= 0 {
		s.LeaderSlot = &leader
		s.Server = &mountstate.Server{State: quorum.Starting.String()}
		if qb := v.blocks[leader]; v.old ||
			qb != nil && qb.Events[format.QuorumFence].Term == qb.Events[format.QuorumElect].Term {
			s.Server.State = quorum.Up.String()
		}
	}
	for slot := range v.blocks {
		if addr, ok := quorum.SlotAddr(&v.super.Quorum, slot); ok {
			state := v.slot(slot, leader)
			state.Address = addr.String()
			s.Slots = append(s.Slots, state)
			if qb := v.blocks[slot]; qb != nil {
				s.Term = max(s.Term, qb.Events[format.QuorumTerm].Term)
			}
		}
	}
	s.VotesNeeded = quorum.VotesNeeded(len(s.Slots))
	if !v.old {
		s.Unstopped = v.blocks.unstopped()
	}
	return s
}

// unstopped returns the slots of the earlier leaders that the last one has to wait for.
func (b *slotBlocks) unstopped() (slots []int) {
	var elected, fenced format.Term
	for _, qb := range b {
		if qb != nil {
			elected = max(elected, qb.Events[format.QuorumElect].Term)
			fenced = max(fenced, qb.Events[format.QuorumFence].Term)
		}
	}
	for slot, qb := range b {
		if qb == nil {
			continue
		}
		elect := qb.Events[format.QuorumElect]
		if elect.Term > qb.Events[format.QuorumStop].Term && elect.Term >= fenced && elect.Term < elected {
			slots = append(slots, slot)
		}
	}
	return slots
}

// slot returns the state of one slot.
func (v *clusterView) slot(slot, leader int) mountstate.Slot {
	s := mountstate.Slot{Slot: slot, State: mountstate.SlotUnreadable}
	if v.old {
		s.State = mountstate.SlotMounted
	}
	if qb := v.blocks[slot]; qb != nil {
		begin := qb.Events[format.QuorumBegin]
		s.State = mountstate.SlotUnmounted
		if begin.Rid != 0 {
			s.Rid = text.Hex16(begin.Rid)
		}
		if begin.WriteNr > qb.Events[format.QuorumEnd].WriteNr {
			s.State = mountstate.SlotMounted
		}
	}
	if v.member != nil {
		v.addHeartbeat(&s)
	}
	if slot == leader {
		s.State = mountstate.SlotLeader
	}
	return s
}

// addHeartbeat adds what the member of this mount has received from a slot. Its own slot gets its
// own state.
func (v *clusterView) addHeartbeat(s *mountstate.Slot) {
	p := v.member.Peers[s.Slot]
	switch {
	case s.Slot == v.member.Slot:
		s.Seen, s.State = new(float64), v.member.Role.String()
		return
	case p.SeenTerm != 0 || p.SeenAgo < v.member.Listens: // before the first election the term is 0
		ago := p.SeenAgo.Round(time.Millisecond).Seconds()
		s.Seen = &ago
	}
	switch {
	case s.Seen != nil && p.SeenAgo < silentAfter && (s.State == mountstate.SlotMounted || v.old):
		s.State = mountstate.SlotFollower
	case s.State != mountstate.SlotMounted:
	case v.member.Listens >= silentAfter: // the other member has had time to send a heartbeat
		s.State = mountstate.SlotSilent
	}
}

// slotWait limits the wait for the quorum blocks: a program that reads the status could not even
// be killed while the device hangs.
const slotWait = time.Second

// clusterStatus returns the cluster's state as seen from this mount.
func (t *statusTree) clusterStatus() mountstate.Cluster {
	if t.m.IsSnapshot() {
		return t.snapshotStatus()
	}
	v := &clusterView{super: t.m.current(), found: t.m.found.Load()}
	blocks, fresh := t.slots.Get(0, slotWait, func() slotBlocks { return readSlots(t.m.dev.meta, v.super) })
	v.blocks, v.old = blocks, !fresh
	if a := t.m.agent.Load(); a != nil {
		st := a.Status()
		v.member = &st
	}
	if c := t.m.client.Load(); c != nil && c.Connected() {
		v.server = format.Term(c.Term())
	}
	s := v.status()
	s.Rid, s.Stalled = text.Hex16(t.m.rid), t.m.stalledDevices()
	s.Unreachable = v.unreachable(t.m.lastingDialFailure())
	if err := t.m.runner.damage.Load(); err != nil {
		s.Damage = (*err).Error()
	} else if err := t.m.runner.failure.Load(); err != nil && s.LeaderSlot == nil {
		s.ServerError = (*err).Error()
	}
	t.m.describeSlot(&s)
	if v.member == nil || v.member.Role != quorum.RoleLeader {
		return s
	}
	s.Server.State = t.m.runner.State().String()
	if srv := t.m.runner.running(); srv != nil {
		mounts, missing := srv.Metrics().Mounts, srv.Missing()
		recovering := len(missing)
		s.Server.Mounts, s.Server.Recovering = &mounts, &recovering
		for _, x := range missing {
			s.Server.Missing = append(s.Server.Missing, mountstate.Missing{
				Rid: text.Hex16(x.Rid), Address: dotted(x.Addr), Confirm: t.m.fencing.confirmCommand(x.Rid),
			})
		}
	}
	s.Late = t.lateLocks()
	s.Fencing = []mountstate.Fence{}
	for _, r := range t.m.runner.fences.List() {
		file := t.m.fencing.requestFile(r.Rid)
		if t.m.fencing.holds(r) {
			file = ""
		}
		s.Fencing = append(s.Fencing, mountstate.Fence{
			Rid: text.Hex16(r.Rid), Address: dotted(r.Addr), Reason: r.Reason,
			Elapsed: int(time.Since(r.Created).Seconds()), Fenced: r.Fenced, Error: r.Error, Answers: r.Answers,
			File: file, Confirm: t.m.fencing.confirmCommand(r.Rid),
		})
	}
	return s
}

func (t *statusTree) lateLocks() (list []mountstate.Late) {
	srv := t.m.runner.running()
	if srv == nil {
		return nil
	}
	for _, x := range srv.LateMounts() {
		l := mountstate.Late{
			Rid: text.Hex16(x.Rid), Address: dotted(x.Addr), Lock: x.Lock, Mode: x.Mode.String(), Locks: x.Locks,
			Waited: int(x.Waited.Seconds()),
		}
		if x.Reports {
			secs := int(x.Stalled.Seconds())
			l.Stalled = &secs
		}
		list = append(list, l)
	}
	return list
}

// clusterNode is the file with the mount's [mountstate.Cluster].
func (t *statusTree) clusterNode() *Node {
	return JSONNode("quorum_status.json", func() any { return t.clusterStatus() })
}

// DeviceStatus returns the state of a volume's cluster on a host without a mount of it: from the
// quorum blocks on the metadata device, and from whether a server answers at the address that
// they name. It changes nothing.
func DeviceStatus(ctx context.Context, metadev string) (s mountstate.Cluster, err error) {
	dev, err := block.Open(metadev, block.OpenOptions{ReadOnly: true})
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, dev.Close()) }()
	super, err := block.ReadSuper(dev)
	if err != nil {
		return s, err
	}
	v := &clusterView{super: super, blocks: readSlots(dev, super)}
	var failure *dialFailure
	if leader, err := quorum.FindServer(dev, super); err == nil {
		if conn, err := rpc.DialTCP(ctx, leader.Addr); err == nil {
			_ = conn.Close()
			v.server = leader.Term
		} else {
			failure = &dialFailure{leader: leader, since: time.Now(), err: err}
		}
	}
	s = v.status()
	s.Unreachable = v.unreachable(failure)
	return s, nil
}
