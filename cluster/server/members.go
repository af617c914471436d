// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"sync"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// members has the state of each mount, for one server of a mount after the other. Its mutex is
// held for a moment only, and no other one is taken under it.
type members struct {
	o FenceOptions

	mu     sync.RWMutex
	table  *membership.Table       // belongs to the latest server; guarded by mu
	fences map[format.Rid]*fencing // guarded by mu
	// closed and replaced when a fence request changes or a mount is reclaimed; guarded by mu
	changed chan struct{}

	recovered  chan struct{} // closed when the recovery is complete; never if there was none
	departures chan struct{} // signals that more mounts may be able to leave; capacity 1
	broken     chan struct{} // signals that a connection broke; capacity 1
}

// init prepares for a server.
func (m *members) init(own format.Rid, votes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.table = membership.New(own, votes)
	m.recovered = make(chan struct{})
	m.departures = make(chan struct{}, 1)
	m.broken = make(chan struct{}, 1)
}

// setVotes sets how many members have to stay.
func (m *members) setVotes(votes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.table.SetVotes(votes)
	m.checkDeparturesLocked()
}

// farewell queues a request to leave.
func (m *members) farewell(rid format.Rid, reply membership.Reply) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.table.Farewell(rid, reply)
	m.checkDeparturesLocked()
}

// depart calls [membership.Table.Depart].
func (m *members) depart() (leave []membership.Departure, quiet []format.Rid) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.table.Depart()
}

// event feeds an event to the table and carries out what it says about fence requests. The caller
// carries out the other actions.
func (m *members) event(fn func(*membership.Table) []membership.Action) (do []membership.Action) {
	var later []func()
	m.mu.Lock()
	for _, a := range fn(m.table) {
		if a.Kind.OfFence() {
			later = append(later, m.fenceLocked(a))
		} else {
			do = append(do, a)
		}
	}
	m.checkDeparturesLocked()
	m.mu.Unlock()
	for _, fn := range later {
		fn()
	}
	return do
}

// checkDeparturesLocked wakes departureLoop after an event, if farewells wait.
func (m *members) checkDeparturesLocked() {
	if m.table.FarewellsWait() {
		syncs.Wake(m.departures)
	}
}

func (m *members) touchLocked() {
	close(m.changed)
	m.changed = make(chan struct{})
}

// eventOf is an event of one mount.
func (m *members) eventOf(
	rid format.Rid, fn func(*membership.Table, format.Rid) []membership.Action,
) []membership.Action {
	return m.event(func(t *membership.Table) []membership.Action { return fn(t, rid) })
}

// tell feeds an event of one mount from which nothing follows.
func (m *members) tell(rid format.Rid, fn func(*membership.Table, format.Rid)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fn(m.table, rid)
	m.checkDeparturesLocked()
}

// query returns what the table says of a mount.
func query[T any](m *members, rid format.Rid, fn func(*membership.Table, format.Rid) T) T {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return fn(m.table, rid)
}

// queryAll returns what the table says of all mounts.
func queryAll[T any](m *members, fn func(*membership.Table) T) T {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return fn(m.table)
}

func (m *members) state(rid format.Rid) membership.State {
	return query(m, rid, (*membership.Table).State)
}

func (m *members) addr(rid format.Rid) netip.Addr { return query(m, rid, (*membership.Table).Addr) }

// leaving reports whether the mount writes nothing any more.
func (m *members) leaving(rid format.Rid) bool { return query(m, rid, (*membership.Table).Leaving) }

// unrecovered returns the mounts that the recovery waits for, in the order of their ids.
func (m *members) unrecovered() []format.Rid { return queryAll(m, (*membership.Table).Unrecovered) }

// knows reports whether the mount belongs to the volume and may write. It does not wait for
// commits.
func (s *Server) knows(rid format.Rid) bool { return query(s.members, rid, (*membership.Table).Known) }

// carryOut does what follows from an event. The caller holds no mutex that an action takes.
func (s *Server) carryOut(do []membership.Action) {
	for _, a := range do {
		switch a.Kind {
		case membership.AskLocks:
			s.locks.ask(a.Rid, format.Key{})
		case membership.FinishLocks:
			s.locks.finishRecovery(a.Rid)
			s.fileLocks.finishRecovery(a.Rid)
		case membership.AllGreeted:
			s.opens.release()
		case membership.RecoveryComplete:
			close(s.members.recovered)
			s.o.Log.Info("recovery of mounts is complete")
		case membership.SendProbe:
			s.sendProbe(a.Rid)
		case membership.ReportUnresponsive:
			s.o.Log.Warn("mount is connected but does not answer: check its daemon and its host",
				"rid", text.Hex16(a.Rid), "addr", s.members.addr(a.Rid))
		}
	}
}
