// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"net/netip"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// linkChanged is called when a mount has a new connection, and when it broke. The mount may connect
// again, unless there is proof that it is dead.
func (s *Server) linkChanged(rid format.Rid, addr netip.AddrPort, up bool) {
	s.pins.remove(rid)
	s.members.tell(rid, func(t *membership.Table, rid format.Rid) {
		if up {
			t.Connected(rid, addr.Addr())
		} else {
			t.Disconnected(rid)
		}
	})
	if !up {
		syncs.Wake(s.members.broken)
	}
}

// reconnectExpired is called when a mount did not connect again in time.
func (s *Server) reconnectExpired(rid format.Rid, _ netip.AddrPort) {
	harmless := !s.hadTransaction(rid)
	s.carryOut(s.members.event(func(t *membership.Table) []membership.Action { return t.Lost(rid, harmless) }))
}

// responded is called when a mount responds again for which there may be a fence request.
func (s *Server) responded(rid format.Rid) {
	s.carryOut(s.members.eventOf(rid, (*membership.Table).Responded))
}

// hadTransaction reports whether a mount was ever given blocks.
func (s *Server) hadTransaction(rid format.Rid) bool {
	s.store.Lock()
	defer s.store.Unlock()
	_, exists, err := store.LastLogTrees(s.cache, &s.store.Super().LogsRoot, rid)
	return exists || err != nil
}

// proofLoop looks for mounts that are proven dead, so that other mounts need not wait for the
// reconnect window or the recovery to end. It looks at once when a connection breaks, and then
// repeatedly, because the proof may appear a little later than the connection ends.
func (s *Server) proofLoop() {
	if s.members.o.Proof == nil {
		return
	}
	for {
		changed := s.o.Fences.Changed()
		began := time.Now()
		var again <-chan time.Time
		if s.members.prove() {
			// Never more than a part of the time, however many there are.
			again = time.After(max(proofPoll, 4*time.Since(began)))
		}
		select {
		case <-s.ctx.Done():
			return
		case <-s.members.broken:
		case <-changed:
		case <-again:
		}
	}
}

// halfGreeted is called when the first greeting of a mount was refused because its commit failed.
// The mount is fenced and reclaimed if it neither greets again nor is connected in time.
func (s *Server) halfGreeted(rid format.Rid) {
	if s.ctx.Err() != nil {
		return
	}
	s.members.mu.Lock()
	defer s.members.mu.Unlock()
	if s.members.table.Refused(rid) {
		s.wg.Go(func() { s.watchHalfGreeted(rid) })
	}
}

func (s *Server) watchHalfGreeted(rid format.Rid) {
	for again := true; again; {
		if !syncs.Sleep(s.ctx, s.o.ReconnectWindow) {
			return
		}
		s.carryOut(s.members.event(func(t *membership.Table) (do []membership.Action) {
			again, do = t.GaveUp(rid)
			return do
		}))
	}
}

// probeLoop finds mounts that are connected but do not respond any more: their daemon is stopped
// or stuck, while the kernel keeps the connection up. Other mounts may wait for their locks for
// ever. A mount that does not respond for as long as a broken connection takes to be noticed and
// given up is fenced like that.
func (s *Server) probeLoop() {
	tick := time.NewTicker(
		(cmp.Or(s.o.KeepaliveTimeout, rpc.DefaultKeepalive) + s.o.ReconnectWindow) / membership.MaxMissed)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		s.carryOut(s.members.event((*membership.Table).Probe))
	}
}

// sendProbe asks a mount which inodes of a group it has open, which every implementation answers
// from memory.
func (s *Server) sendProbe(rid format.Rid) {
	err := rpc.MountOpenInoMap.Send(s.net(), rid, format.NetOpenInoMapArgs{}, func(_ format.NetOpenInoMap, err error) {
		s.members.tell(rid, (*membership.Table).ProbeEnded)
		if err == nil || malformed(err) {
			s.responded(rid)
		}
	})
	if err != nil { // it was lost or disconnected meanwhile
		s.members.tell(rid, (*membership.Table).ProbeEnded)
	}
}
