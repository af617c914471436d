// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/cluster/server/membership"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/quorum"
)

// greet makes a mount known, or refuses it, before its greeting is answered.
// See doc/reference/protocol.md#greeting.
func (s *Server) greet(rid format.Rid, flags uint64, addr netip.AddrPort, first bool) error {
	if rid == 0 || rid == ^format.Rid(0) {
		return fmt.Errorf("server: greeting of rid %s: %w", text.Hex16(rid), syscall.EINVAL)
	}
	if first {
		s.members.tell(rid, (*membership.Table).Greeting)
		if err := s.addMounted(rid, flags, addr); err != nil {
			s.halfGreeted(rid)
			if rid == s.o.Rid {
				s.o.OnError(err)
			}
			return err
		}
		if s.o.OnJoin != nil {
			s.locks.holdBack(rid, s.o.OnJoin)
		}
	} else if flags&format.NetGreetingFarewell == 0 && !s.knows(rid) {
		return notMounted(rid) // it was reclaimed, so it must not write any more
	}
	if flags&format.NetGreetingReopen != 0 {
		s.logs.reopens.Store(rid, true)
	}
	return nil
}

// addMounted inserts the mount's item. If the mount is being reclaimed, because an earlier greeting
// was not answered in time, it waits until nothing of that is left.
func (s *Server) addMounted(rid format.Rid, flags uint64, addr netip.AddrPort) error {
	mc := format.MountedClient{Addr: format.InetOf(addr)}
	if flags&format.NetGreetingQuorum != 0 {
		mc.Flags = format.MountedClientQuorum
	}
	insert := func(h *store.Hold) error {
		if query(s.members, rid, (*membership.Table).Reclaiming) {
			return errReclaiming
		}
		if _, ok := s.mounted[rid]; ok {
			return nil
		}
		return s.writeMounted(h, rid, mc)
	}
	for {
		changed := s.o.Fences.Changed()
		err := s.store.Update(s.ctx, insert)
		if !errors.Is(err, errReclaiming) {
			return err
		}
		select {
		case <-changed:
		case <-s.ctx.Done():
			return errStopped
		}
	}
}

var errReclaiming = errors.New("server: the mount is being reclaimed")

// setRole records that a mount has got or lost a quorum slot since its first greeting.
func (s *Server) setRole(rid format.Rid, isMember bool) error {
	isOutdatedLocked := func() bool {
		mc, ok := s.mounted[rid]
		return ok && s.knows(rid) && (mc.Flags&format.MountedClientQuorum != 0) != isMember
	}
	s.store.Lock()
	isOutdated := isOutdatedLocked()
	s.store.Unlock()
	if !isOutdated {
		return nil
	}
	defer syncs.Wake(s.members.departures) // another member may be free to leave now
	return s.store.Update(s.ctx, func(h *store.Hold) error {
		if !isOutdatedLocked() {
			return nil
		}
		mc := s.mounted[rid]
		mc.Flags ^= format.MountedClientQuorum
		return s.writeMounted(h, rid, mc)
	})
}

func (s *Server) writeMounted(h *store.Hold, rid format.Rid, mc format.MountedClient) error {
	key := format.KeyMountedClient(rid)
	if err := h.Force(&h.Super().MountedClients, &key, format.Bytes(&mc)); err != nil {
		return fmt.Errorf("server: mounted client %s: %w", text.Hex16(rid), err)
	}
	s.putMountedLocked(rid, mc)
	return nil
}

func (s *Server) putMountedLocked(rid format.Rid, mc format.MountedClient) {
	s.mounted[rid] = mc
	s.members.mu.Lock()
	s.members.table.Join(rid, mc.Flags&format.MountedClientQuorum != 0, mc.Addr.AddrPort().Addr())
	s.members.mu.Unlock()
	s.count.mounts.Store(int64(len(s.mounted)))
}

func (s *Server) deleteMountedLocked(rid format.Rid) {
	delete(s.mounted, rid)
	delete(s.logs.ended, rid)
	s.logs.reopens.Delete(rid)
	s.logs.early.Delete(rid)
	s.count.mounts.Store(int64(len(s.mounted)))
}

// attach is called when requests can be sent to a mount that is new to this
// server. Only now is its greeting over: it must be asked too for inodes that are open.
func (s *Server) attach(rid format.Rid, _ netip.AddrPort) {
	s.carryOut(s.members.eventOf(rid, (*membership.Table).Greeted))
}

// departureLoop lets mounts leave.
func (s *Server) departureLoop() {
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-s.members.departures:
		}
		leave, quiet := s.members.depart()
		err := s.release(leave)
		if err == nil {
			err = s.takeBack(s.ctx, quiet)
		}
		if err != nil {
			s.fail(err)
			return
		}
	}
}

// release reclaims what leaving mounts had and then answers them: the mount that
// the server belongs to last, because that ends the server.
func (s *Server) release(leave []membership.Departure) error {
	if len(leave) == 0 {
		return nil
	}
	rids := make([]format.Rid, len(leave))
	for i, d := range leave {
		rids[i] = d.Rid
	}
	if err := s.reclaim(s.ctx, rids...); err != nil {
		return fmt.Errorf("server: farewell of %d mounts: %w", len(rids), err)
	}
	slices.SortStableFunc(leave, func(a, b membership.Departure) int {
		return cmp.Compare(boolInt(a.Rid == s.o.Rid), boolInt(b.Rid == s.o.Rid))
	})
	for _, d := range leave {
		s.carryOut(s.members.eventOf(d.Rid, (*membership.Table).Reclaimed))
		s.o.Log.Info("mount has left", "rid", text.Hex16(d.Rid))
		for _, reply := range d.Replies {
			reply()
		}
	}
	return nil
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// votesNeeded is how many members win an election.
func votesNeeded(sup *format.Super) int {
	n := 0
	for slot := range format.QuorumSlots {
		if _, ok := quorum.SlotAddr(&sup.Quorum, slot); ok {
			n++
		}
	}
	return quorum.VotesNeeded(n)
}
