// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"

	"scoutfs/format"
)

// State is what a mount is to the server.
type State uint8

// The states of a mount.
const (
	Absent       State = iota // does not belong to the volume
	Returning                 // an earlier server knew it, and it has not greeted this one
	Reporting                 // it has greeted, and still has to report its locks
	Joined                    // it works
	Departing                 // it has said farewell and writes nothing any more
	Unresponsive              // it or its devices do not respond, and it is to be fenced
	Released                  // it may leave, and the server reclaims what it had
	Fenced                    // it can write nothing any more, and the server reclaims what it had
	states
)

// String names the state.
func (s State) String() string {
	if s < states {
		return [...]string{
			"absent", "returning", "reporting", "joined", "departing", "unresponsive", "released", "fenced",
		}[s]
	}
	return "unknown"
}

// Kind is what an action does.
type Kind uint8

// The kinds of actions.
const (
	AskLocks           Kind = iota // ask the mount for its locks
	FinishLocks                    // the locks of the mount are known, or released
	AllGreeted                     // no mount has to greet any more: answer requests for open inodes
	RecoveryComplete               // nothing is expected from any mount any more
	SendProbe                      // send the mount a request that it answers from memory
	ReportUnresponsive             // log that the mount is connected but does not respond
	FenceLeader                    // an earlier leader has to be fenced
	FenceUnrecovered               // a mount that did not come to this server has to be fenced
	FenceLost                      // a mount that does not respond has to be fenced
	FenceUrgent                    // the server cannot continue without an answer any more
	FenceDone                      // the mount is fenced: reclaim it
	FenceFailed                    // the mount could not be fenced: renew the request, or stop the server
	FenceDropped                   // the same, but only the mount's locks wait for it: the request ends
	FenceWithdrawn                 // the mount responds: the request ends
	FenceKept                      // the mount responds, but an agent may be at work
	FenceOver                      // the mount is reclaimed: the request ends
	kinds
)

// String names the kind as the transcripts of the tests do.
func (k Kind) String() string {
	if k < kinds {
		return [...]string{"ask locks", "finish locks", "all greeted", "recovery complete", "probe", "unresponsive",
			"fence leader", "fence unrecovered", "fence lost", "fence urgent", "fence done", "fence failed",
			"fence dropped", "fence withdrawn", "fence kept", "fence over"}[k]
	}
	return "unknown"
}

// OfFence reports whether the action is about a fence request.
func (k Kind) OfFence() bool { return k >= FenceLeader }

// Action is something that the caller does, in the order in which it gets them.
type Action struct {
	Kind Kind
	Rid  format.Rid // 0 if the action is about no single mount
}

// Table has the mounts of a volume.
type Table struct {
	own      format.Rid // the server's own mount
	votes    int        // how many members win an election
	mounts   map[format.Rid]*mount
	recovery bool   // mounts of an earlier server are still expected
	said     uint64 // counts farewells
}

type mount struct {
	state   State
	member  bool       // has a quorum slot
	greeted bool       // requests can be sent to it
	asked   bool       // the server has asked for its locks
	addr    netip.Addr // the address of its host
	fence   Fence
	said    uint64  // order of the oldest farewell that waits
	replies []Reply // the pending replies to its farewells
	looked  bool    // Depart has returned it in quiet since its last farewell
	liveness
}

// New returns an empty table. own is the server's own mount, and votes is how many members win an
// election.
func New(own format.Rid, votes int) *Table {
	return &Table{own: own, votes: votes, mounts: make(map[format.Rid]*mount)}
}

// State returns the state of a mount.
func (t *Table) State(rid format.Rid) State {
	if m := t.mounts[rid]; m != nil {
		return m.state
	}
	return Absent
}

// Known reports whether the mount belongs to the volume and may write. Only such a mount may hold
// locks.
func (t *Table) Known(rid format.Rid) bool {
	s := t.State(rid)
	return s != Absent && !s.reclaiming()
}

// Reclaiming reports whether the server is taking back what the mount had.
func (t *Table) Reclaiming(rid format.Rid) bool { return t.State(rid).reclaiming() }

func (s State) reclaiming() bool { return s == Released || s == Fenced }

// recovering reports whether the recovery waits for the mount itself.
func (m *mount) recovering() bool { return m.state == Returning || m.state == Reporting }

// Ungreeted reports whether any mount of an earlier server still has to greet this one.
func (t *Table) Ungreeted() bool {
	return t.recovery && t.any(func(m *mount) bool { return m.state == Returning || m.state.reclaiming() })
}

// Unrecovered returns the mounts that hold the recovery open, in the order of their ids.
func (t *Table) Unrecovered() []format.Rid {
	if !t.recovery {
		return nil
	}
	return t.list(func(m *mount) bool { return m.recovering() || m.state.reclaiming() })
}

// Addr is the address of a mount's host. It is invalid for a mount that is absent.
func (t *Table) Addr(rid format.Rid) netip.Addr {
	if m := t.mounts[rid]; m != nil {
		return m.addr
	}
	return netip.Addr{}
}

func (t *Table) any(match func(*mount) bool) bool {
	for _, m := range t.mounts {
		if match(m) {
			return true
		}
	}
	return false
}

func (t *Table) list(match func(*mount) bool) (rids []format.Rid) {
	for rid, m := range t.mounts {
		if match(m) {
			rids = append(rids, rid)
		}
	}
	slices.Sort(rids)
	return rids
}

// get returns a mount, which may be a new one that is absent.
func (t *Table) get(rid format.Rid) *mount {
	m := t.mounts[rid]
	if m == nil {
		m = new(mount)
		t.mounts[rid] = m
	}
	return m
}

// leave makes a mount absent, and forgets it if nothing is left of it.
func (t *Table) leave(rid format.Rid, m *mount) {
	*m = mount{
		said: m.said, replies: m.replies, looked: m.looked, watched: m.watched, retried: m.retried,
	}
	t.tidy(rid, m)
}

func (t *Table) tidy(rid format.Rid, m *mount) {
	if m.state == Absent && len(m.replies) == 0 && !m.watched {
		delete(t.mounts, rid)
	}
}

// Join is the event that a mount's item was inserted, or read from the device. A mount that
// is being reclaimed must not join before that is over; reading its item is no reason to wait.
func (t *Table) Join(rid format.Rid, member bool, addr netip.Addr) {
	m := t.get(rid)
	m.member, m.addr = member, addr
	if m.state == Absent {
		m.state = m.recovered()
	}
}

// recovered is the state of a mount that the recovery does not wait for.
func (m *mount) recovered() State {
	switch {
	case m.fence.Answer != NoRequest:
		return Unresponsive
	case len(m.replies) > 0:
		return Departing
	}
	return Joined
}

// StartRecovery is the event that a new server has read all items. It returns the mounts that it
// waits for, in the order of their ids.
func (t *Table) StartRecovery() []format.Rid {
	rids := t.list(func(m *mount) bool { return m.state != Absent })
	for _, rid := range rids {
		if m := t.mounts[rid]; !m.state.reclaiming() {
			m.state = Returning
		}
	}
	t.recovery = len(rids) > 0
	return rids
}

// Greeted is the event that requests can be sent to a mount that is new to this server.
func (t *Table) Greeted(rid format.Rid) (do []Action) {
	m := t.mounts[rid]
	if m == nil || m.state == Absent {
		return nil
	}
	m.greeted, m.greeting = true, false
	if m.link == noLink {
		m.link = up
	}
	if m.state == Returning {
		m.state = Reporting
		do = t.allGreeted(do)
	}
	if m.state == Reporting && !m.asked {
		m.asked = true
		do = append(do, Action{AskLocks, rid})
	}
	return append(do, t.Responded(rid)...)
}

// Greeters returns the mounts that may have inodes open, in the order of their ids.
func (t *Table) Greeters() []format.Rid {
	return t.list(func(m *mount) bool { return m.greeted && !m.state.reclaiming() })
}

// LocksMissing is the event that a mount cannot be asked for its locks. It will be fenced, or greet
// again.
func (t *Table) LocksMissing(rid format.Rid) {
	if m := t.mounts[rid]; m != nil {
		m.asked = false
	}
}

// LocksReported is the event that all locks of a mount are known.
func (t *Table) LocksReported(rid format.Rid) []Action {
	m := t.mounts[rid]
	if m == nil || !m.recovering() {
		return nil
	}
	greeted := m.state == Reporting
	m.state = m.recovered()
	do := append(t.Responded(rid), Action{FinishLocks, rid})
	if !greeted {
		do = t.allGreeted(do)
	}
	return t.complete(do)
}

// LocksInvalid is the event that a mount reports locks that it cannot have.
func (t *Table) LocksInvalid(rid format.Rid) []Action {
	return t.request(nil, rid, FenceUnrecovered, false)
}

// Reclaimed is the event that everything that a mount had was taken back, its locks too.
func (t *Table) Reclaimed(rid format.Rid) (do []Action) {
	m := t.mounts[rid]
	if m == nil || !m.state.reclaiming() {
		return nil
	}
	t.leave(rid, m)
	do = append(do, Action{FenceOver, rid})
	if t.recovery {
		do = t.complete(t.allGreeted(append(do, Action{FinishLocks, rid})))
	}
	return do
}

func (t *Table) allGreeted(do []Action) []Action {
	if t.Ungreeted() {
		return do
	}
	return append(do, Action{AllGreeted, 0})
}

// complete ends the recovery if it waits for no mount any more.
func (t *Table) complete(do []Action) []Action {
	if len(t.Unrecovered()) > 0 {
		return do
	}
	t.recovery = false
	return append(do, Action{RecoveryComplete, 0})
}

// RecoveryExpired is the event that mounts had enough time to recover.
func (t *Table) RecoveryExpired() (do []Action) {
	for _, rid := range t.list((*mount).recovering) {
		do = t.request(do, rid, FenceUnrecovered, false)
	}
	return do
}
