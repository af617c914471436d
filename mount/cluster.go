// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"time"

	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/cluster/rpc"
	"scoutfs/format"
	"scoutfs/quorum"
)

// ClusterStatus is the state of a volume's cluster as seen from one place: a mount, or a host
// that only has the metadata device. Its JSON is the file quorum_status.json of the status tree
// and the output of the command quorum-status, so its field names must not change.
type ClusterStatus struct {
	Fsid string `json:"fsid"` // 16 hex digits
	Rid  string `json:"rid"`  // the mount that reports this; "" without one
	Slot *int   `json:"quorum_slot_nr"`
	// LeaderSlot is nil if there is no leader, as far as can be seen from here.
	LeaderSlot  *int         `json:"leader_slot"`
	Term        format.Term  `json:"term"`
	VotesNeeded int          `json:"votes_needed"`
	Server      *ServerState `json:"server"` // nil without a leader
	Slots       []SlotState  `json:"slots"`
	// ServerError is why the last server of this mount failed; empty while there is a leader.
	ServerError string `json:"server_error,omitempty"`
	// Fencing lists the mounts that the server is waiting to see fenced. It is nil on all mounts
	// but the leader's.
	Fencing []FenceState `json:"fencing"`
	// Late lists the mounts that do not give back locks that other mounts wait for. It is empty
	// on all mounts but the leader's.
	Late []LateState `json:"late_locks,omitempty"`
	// Stalled lists the devices of this mount that do not answer.
	Stalled []DeviceState `json:"stalled_devices,omitempty"`
	// Damage is the error of the last server of this mount that found damage.
	Damage string `json:"damage,omitempty"`
	// Unstopped lists the slots of earlier leaders that have neither stopped nor been fenced. No
	// server starts before.
	Unstopped []int `json:"unstopped_slots,omitempty"`
	// Snapshot says that the mount has read-only devices, and so has no cluster.
	Snapshot bool `json:"snapshot,omitempty"`
	// Unreachable is the elected server if no connection to it can be made.
	Unreachable *Unreachable `json:"unreachable,omitempty"`
	// SlotError is why a mount that has started cannot vote with its slot.
	SlotError string `json:"slot_error,omitempty"`
	// HostAddresses are the addresses by which other hosts may reach the host of this mount.
	HostAddresses []string `json:"host_addresses,omitempty"`
}

// ServerState is the state of the leader's server.
type ServerState struct {
	State string `json:"state"` // down, starting, up, stopping
	// Mounts counts the mounts that the server knows, Recovering those of them that have not
	// reconnected since it started. Both are nil on all mounts but the leader's.
	Mounts     *int `json:"mounts"`
	Recovering *int `json:"recovering"`
	// Missing lists the recovering mounts.
	Missing []MissingState `json:"missing,omitempty"`
}

// MissingState is a mount that has not reconnected to a new server.
type MissingState struct {
	Rid     string `json:"rid"`
	Address string `json:"address"` // the address of the mount's host
	Confirm string `json:"confirm"` // see [FenceState]
}

// States of a slot.
const (
	SlotLeader     = "leader"
	SlotFollower   = "follower"   // heartbeat received a moment ago
	SlotCandidate  = "candidate"  // the mount that reports this stands for election
	SlotSilent     = "silent"     // the slot is in use, but has sent no heartbeat for several seconds
	SlotMounted    = "mounted"    // the slot is in use; heartbeats cannot be received here, or are not due yet
	SlotUnmounted  = "unmounted"  // its last mount ended cleanly, or there was none
	SlotUnreadable = "unreadable" // its quorum block cannot be read
)

// SlotState is one quorum slot.
type SlotState struct {
	Slot    int      `json:"slot"`
	Address string   `json:"address"`
	Rid     string   `json:"rid"` // the last mount that used the slot; "" if none did
	State   string   `json:"state"`
	Seen    *float64 `json:"seen_secs_ago"` // the age of its last datagram; nil if there was none
}

// FenceState is a request to fence a mount.
type FenceState struct {
	Rid     string `json:"rid"`
	Address string `json:"address"`
	Reason  string `json:"reason"`
	Elapsed int    `json:"elapsed_secs"`
	Fenced  bool   `json:"fenced"`
	Error   bool   `json:"error"`
	Answers bool   `json:"answers"` // the mount reconnected, and continues unless the agent succeeds
	// Writing 1 to File confirms that the mount can write no more. File is empty while the leader
	// holds the request back, for lack of a majority.
	File string `json:"file"`
	// Confirm is the command that confirms it, also for later servers.
	Confirm string `json:"confirm"`
}

// LateState is a mount that has not given back locks in time.
type LateState struct {
	Rid     string `json:"rid"`
	Address string `json:"address"`
	Lock    string `json:"lock"` // what the first of them covers
	Mode    string `json:"mode"`
	Locks   int    `json:"locks"`       // the number of late locks
	Waited  int    `json:"waited_secs"` // how long the server has waited for the first one
	// Stalled is how long a device of that mount has not answered, 0 if its devices work. It is
	// nil if the mount does not report it, as mounts of the original do not.
	Stalled *int `json:"stalled_secs"`
}

// silentAfter is how long a live member can go without a received heartbeat: followers send one a
// second, leaders ten.
const silentAfter = 3 * time.Second

// clusterView holds the sources from which a [ClusterStatus] is derived.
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

func (v *clusterView) status() ClusterStatus {
	s := ClusterStatus{Fsid: text.Hex16(v.super.Hdr.Fsid)}
	if v.member != nil {
		s.Slot, s.Term = &v.member.Slot, v.member.Term
	}
	leader := v.leader()
	if leader >= 0 {
		s.LeaderSlot = &leader
		s.Server = &ServerState{State: quorum.Starting.String()}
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
func (v *clusterView) slot(slot, leader int) SlotState {
	s := SlotState{Slot: slot, State: SlotUnreadable}
	if v.old {
		s.State = SlotMounted
	}
	if qb := v.blocks[slot]; qb != nil {
		begin := qb.Events[format.QuorumBegin]
		s.State = SlotUnmounted
		if begin.Rid != 0 {
			s.Rid = text.Hex16(begin.Rid)
		}
		if begin.WriteNr > qb.Events[format.QuorumEnd].WriteNr {
			s.State = SlotMounted
		}
	}
	if v.member != nil {
		v.addHeartbeat(&s)
	}
	if slot == leader {
		s.State = SlotLeader
	}
	return s
}

// addHeartbeat adds what the member of this mount has received from a slot. Its own slot gets its
// own state.
func (v *clusterView) addHeartbeat(s *SlotState) {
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
	case s.Seen != nil && p.SeenAgo < silentAfter && (s.State == SlotMounted || v.old):
		s.State = SlotFollower
	case s.State != SlotMounted:
	case v.member.Listens >= silentAfter: // the other member has had time to send a heartbeat
		s.State = SlotSilent
	}
}

// slotWait limits the wait for the quorum blocks: a program that reads the status could not even
// be killed while the device hangs.
const slotWait = time.Second

// clusterStatus returns the cluster's state as seen from this mount.
func (t *statusTree) clusterStatus() ClusterStatus {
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
			s.Server.Missing = append(s.Server.Missing, MissingState{
				Rid: text.Hex16(x.Rid), Address: dotted(x.Addr), Confirm: t.m.fencing.confirmCommand(x.Rid),
			})
		}
	}
	s.Late = t.lateLocks()
	s.Fencing = []FenceState{}
	for _, r := range t.m.runner.fences.List() {
		file := t.m.fencing.requestFile(r.Rid)
		if t.m.fencing.holds(r) {
			file = ""
		}
		s.Fencing = append(s.Fencing, FenceState{
			Rid: text.Hex16(r.Rid), Address: dotted(r.Addr), Reason: r.Reason,
			Elapsed: int(time.Since(r.Created).Seconds()), Fenced: r.Fenced, Error: r.Error, Answers: r.Answers,
			File: file, Confirm: t.m.fencing.confirmCommand(r.Rid),
		})
	}
	return s
}

func (t *statusTree) lateLocks() (list []LateState) {
	srv := t.m.runner.running()
	if srv == nil {
		return nil
	}
	for _, x := range srv.LateMounts() {
		l := LateState{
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

// clusterNode is the file with the mount's [ClusterStatus].
func (t *statusTree) clusterNode() *Node {
	return JSONNode("quorum_status.json", func() any { return t.clusterStatus() })
}

// DeviceStatus returns the state of a volume's cluster on a host without a mount of it: from the
// quorum blocks on the metadata device, and from whether a server answers at the address that
// they name. It changes nothing.
func DeviceStatus(ctx context.Context, metadev string) (s ClusterStatus, err error) {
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
