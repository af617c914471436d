// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/format"
	"scoutfs/quorum"
)

// dialFailure is a series of failed attempts to connect to one server.
type dialFailure struct {
	leader quorum.Leader
	since  time.Time
	err    error // the error of the last attempt
}

// unreachableAfter is how long attempts must fail before they are reported. A server that was just
// elected does not listen yet.
const unreachableAfter = 2 * time.Second

// noteDial records the result of an attempt to connect.
func (m *Mount) noteDial(leader quorum.Leader, err error) {
	if err == nil {
		m.dialFailure.Store(nil)
		return
	}
	f := &dialFailure{leader: leader, since: time.Now(), err: err}
	if last := m.dialFailure.Load(); last != nil && last.leader == leader {
		f.since = last.since
	}
	m.dialFailure.Store(f)
}

// unreachable returns the failure, unless the quorum blocks explain it: a server listens only from
// the end of its start until it stops.
func (v *clusterView) unreachable(f *dialFailure) *mountstate.Unreachable {
	if f == nil || v.server != 0 {
		return nil
	}
	qb := v.blocks[f.leader.Slot]
	if qb == nil || qb.Events[format.QuorumElect].Term != f.leader.Term ||
		qb.Events[format.QuorumFence].Term != f.leader.Term || qb.Events[format.QuorumStop].Term >= f.leader.Term {
		return nil
	}
	u := &mountstate.Unreachable{
		Slot: f.leader.Slot, Address: f.leader.Addr.String(), Error: f.err.Error(),
		Secs: int(time.Since(f.since).Seconds()),
	}
	if late, ok := errors.AsType[net.Error](f.err); ok && late.Timeout() {
		u.Error = "no answer"
	} else if errno, ok := errors.AsType[syscall.Errno](f.err); ok {
		u.Error = errno.Error()
	}
	return u
}

// lastingDialFailure returns nil unless attempts have failed for unreachableAfter.
func (m *Mount) lastingDialFailure() *dialFailure {
	if f := m.dialFailure.Load(); f != nil && time.Since(f.since) >= unreachableAfter {
		return f
	}
	return nil
}

// unheardSlots has a bit for each other slot from which this member has received no datagram for
// silentAfter, whether or not the slot is in use.
func (m *Mount) unheardSlots() (bits uint16) {
	a := m.agent.Load()
	if a == nil {
		return 0
	}
	s := a.Status()
	for slot, p := range s.Peers {
		_, present := quorum.SlotAddr(&m.current().Quorum, slot)
		if present && slot != s.Slot && s.Listens >= silentAfter && p.SeenAgo >= silentAfter {
			bits |= 1 << slot
		}
	}
	return bits
}

// markElsewhere finds the mounts of other hosts that have the name of this host, as clones do.
// peers and listed have the same order.
func (t *statusTree) markElsewhere(peers []Peer, listed []listedMount) {
	self := slices.IndexFunc(peers, func(p Peer) bool { return p.Self })
	for i, l := range listed {
		if self < 0 || peers[i].Host != peers[self].Host || peers[i].Address == peers[self].Address {
			continue
		}
		if _, err := t.m.registry.Get(l.rid); err != nil {
			peers[i].Elsewhere = !mayBeLocal(l.Addr.AddrPort().Addr())
		}
	}
}

func mayBeLocal(addr netip.Addr) bool {
	own, err := net.InterfaceAddrs()
	return err != nil || addr.IsLoopback() || slices.ContainsFunc(own, func(a net.Addr) bool {
		prefix, ok := a.(*net.IPNet)
		return ok && prefix.IP.Equal(addr.AsSlice())
	})
}
