// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"

	"scoutfs/format"
)

// Fence is the request to fence a mount.
type Fence struct {
	Answer  Answer
	Seen    bool // an agent has read the request, so it may be cutting the mount off from its devices
	Stalled bool // the mount responds, but its devices hang while other mounts wait for its locks
}

// Answer says what became of a fence request.
type Answer uint8

// The answers to a fence request.
const (
	NoRequest Answer = iota
	Requested
	Responds // the mount is back, and continues unless the agent succeeds
	Failed   // lasts until FenceRenewed; a late success or a response still counts
)

// Fence returns the fence request for a mount.
func (t *Table) Fence(rid format.Rid) Fence {
	if m := t.mounts[rid]; m != nil {
		return m.fence
	}
	return Fence{}
}

// SuspectLeader is the event that a mount that led earlier may still write. It may have no item.
func (t *Table) SuspectLeader(rid format.Rid, addr netip.Addr) []Action {
	if m := t.get(rid); m.state == Absent {
		m.state, m.addr = Unresponsive, addr
	}
	return t.request(nil, rid, FenceLeader, false)
}

// LeaderStopped is the event that an earlier leader need not be fenced any more.
func (t *Table) LeaderStopped(rid format.Rid) []Action {
	m := t.mounts[rid]
	if m == nil || m.state == Fenced {
		return nil
	}
	t.leave(rid, m)
	return []Action{{FenceOver, rid}}
}

// request makes a fence request for a mount, or adds a reason to the one that there is. why is the
// action for a new one. stalled says that the mount responds, but its devices do not.
func (t *Table) request(do []Action, rid format.Rid, why Kind, stalled bool) []Action {
	m := t.mounts[rid]
	if m == nil || m.state == Absent || m.state.reclaiming() {
		return do
	}
	if !m.recovering() {
		m.state = Unresponsive
	}
	old := m.fence
	switch {
	case old.Answer == NoRequest:
		m.fence = Fence{Answer: Requested, Stalled: stalled}
		return append(do, Action{why, rid})
	case old.Answer == Responds:
		m.fence.Answer, m.fence.Stalled = Requested, stalled
	case old.Stalled && !stalled:
		m.fence.Stalled = false
		return append(do, Action{FenceUrgent, rid})
	}
	return do
}

// Suspects returns the mounts that may be dead, in the order of their ids. If there is proof, call
// Dead.
func (t *Table) Suspects() (rids []format.Rid) {
	for _, rid := range t.list(func(m *mount) bool {
		return !m.state.reclaiming() && (m.link == broken || m.state == Returning || m.fence.Answer != NoRequest)
	}) {
		if rid != t.own {
			rids = append(rids, rid)
		}
	}
	return rids
}

// Dead is the event that a mount is known to write nothing any more.
func (t *Table) Dead(rid format.Rid) []Action {
	why := FenceLost
	if t.State(rid) == Returning {
		why = FenceUnrecovered
	}
	do := t.request(nil, rid, why, false)
	return append(do, t.FenceAnswered(rid, true)...)
}

// FenceSeen is the event that an agent has read a fence request.
func (t *Table) FenceSeen(rid format.Rid) {
	if m := t.mounts[rid]; m != nil && m.fence.Answer != NoRequest {
		m.fence.Seen = true
	}
}

// FenceAnswered is the event that a mount was fenced, or could not be.
func (t *Table) FenceAnswered(rid format.Rid, done bool) []Action {
	m := t.mounts[rid]
	switch {
	case m == nil || m.state.reclaiming() || m.fence.Answer == NoRequest:
		return nil
	case done:
		m.state = Fenced
		return []Action{{FenceDone, rid}}
	case m.fence.Answer == Failed:
		return nil
	case m.fence.Answer == Responds:
		return t.withdraw(rid, m, FenceWithdrawn)
	case m.fence.Stalled:
		return t.withdraw(rid, m, FenceDropped)
	}
	m.fence.Answer = Failed
	return []Action{{FenceFailed, rid}}
}

// FenceRenewed is the event that agents may try again to fence a mount. It returns false unless the
// request has failed.
func (t *Table) FenceRenewed(rid format.Rid) bool {
	m := t.mounts[rid]
	if m == nil || m.state.reclaiming() || m.fence.Answer != Failed {
		return false
	}
	m.fence = Fence{Answer: Requested}
	return true
}

// Responded is the event that a mount responds. Nothing of it was taken before it was fenced, so it
// continues. A mount that has not reported its locks to a new server still has to.
func (t *Table) Responded(rid format.Rid) []Action {
	m := t.mounts[rid]
	switch {
	case m == nil || m.link != up || m.recovering() || m.state.reclaiming() || m.fence.Stalled ||
		m.fence.Answer != Requested && m.fence.Answer != Failed:
		return nil
	case m.fence.Seen && m.fence.Answer == Requested:
		m.fence.Answer = Responds
		return []Action{{FenceKept, rid}}
	}
	return t.withdraw(rid, m, FenceWithdrawn)
}

// DevicesRespond is the event that a mount has given back its late locks.
func (t *Table) DevicesRespond(rid format.Rid) []Action {
	if m := t.mounts[rid]; m != nil {
		m.fence.Stalled, m.hung = false, 0
	}
	return t.Responded(rid)
}

// withdraw ends a fence request.
func (t *Table) withdraw(rid format.Rid, m *mount, why Kind) []Action {
	m.fence = Fence{}
	if !m.recovering() {
		m.state = m.recovered()
	}
	return []Action{{why, rid}}
}
