// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"slices"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/text"
	"scoutfs/cluster/server"
	"scoutfs/fence/arbiter"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/quorum"
	"scoutfs/quorum/clusterkey"
)

// This file collects the facts by which the arbiter decides which member should lead.

// yields reports whether one of two members that do not hear each other leaves the lead to the
// other one. It may block on the device.
func (f *fencing) yields() bool {
	leader := f.m.stampPair().Latest()
	if !f.arbiter.Stamped(leader.Rid, leader.Beat) {
		return false
	}
	joined, err := f.m.listed(f.m.rid)
	facts := arbiter.Rivalry{Newcomer: err == nil && !joined, HasMeans: f.hasMeans(int(leader.Slot))}
	return f.arbiter.Yields(f.now(), facts)
}

// hasMeans reports whether the disks or the fence daemon of this host can fence a member.
func (f *fencing) hasMeans(slot int) bool {
	addr, _ := quorum.SlotAddr(&f.m.current().Quorum, slot)
	dir := f.m.o.RunDir
	return f.m.keeper != nil ||
		proof.DaemonRuns.IsSet(dir) && !proof.AgentRefused.IsSet(dir) && proof.ReadReach(dir).Has(addr.Addr().String())
}

// stays reports whether this mount keeps leading although a request has failed or is held back.
func (f *fencing) stays(r server.FenceStatus) bool {
	if f.holds(r) {
		return !f.arbiter.LocksOut()
	}
	s := f.m.status.clusterStatus()
	follows := func(rid string) bool {
		return slices.ContainsFunc(s.Slots,
			func(x mountstate.Slot) bool { return x.Rid == rid && x.State == mountstate.SlotFollower })
	}
	oldMember := slices.ContainsFunc(f.m.keys.Blocks().Members(&f.m.current().Quorum), func(o clusterkey.Member) bool {
		return !o.KnowsKeys() && o.Addr.Addr() == r.Addr && o.Rid != r.Rid && follows(text.Hex16(o.Rid))
	})
	return arbiter.Stays(time.Since(r.Created), oldMember)
}

// excuse updates the votes that the member needs. lacksServer says that no slot advertises one.
func (f *fencing) excuse(lacksServer bool) {
	a := f.m.agent.Load()
	if a == nil {
		return
	}
	var slots uint16
	if lacksServer && f.arbiter.WasAccepted() {
		st := a.Status()
		slots = f.excusedSlots(&st)
	}
	a.Excuse(slots)
}

func (f *fencing) excusedSlots(st *quorum.Status) uint16 {
	blocks, err := quorum.Slots(f.m.dev.meta, f.m.current())
	if err != nil {
		return 0
	}
	var slots []arbiter.Slot
	for nr, qb := range blocks {
		s := arbiter.Slot{Nr: nr, Rid: qb.Events[format.QuorumBegin].Rid, InUse: qb.InUse()}
		s.Announced = s.Rid != 0 && !s.InUse && f.isAnnounced(s.Rid)
		slots = append(slots, s)
	}
	if !arbiter.HasParted(slots) {
		return 0 // the other facts would cost reads at each election
	}
	for i := range slots {
		s := &slots[i]
		in, err := f.m.listed(s.Rid)
		s.Unlisted = err == nil && !in
		s.Dead = s.InUse && f.knownDead(s.Rid)
		s.Heard = st.Peers[s.Nr].SeenTerm != 0 && st.Peers[s.Nr].SeenAgo < silentAfter
	}
	in, err := f.m.listed(f.m.rid)
	return arbiter.Excused(st.Slot, err == nil && in, slots)
}
