// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/netip"
	"time"

	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// startRecovery waits for all mounts that have an item until each has greeted and reported its
// locks, or was fenced and reclaimed. See doc/reference/protocol.md#recovery.
func (s *Server) startRecovery() {
	s.members.mu.Lock()
	rids := s.members.table.StartRecovery()
	s.members.mu.Unlock()
	if len(rids) == 0 {
		return
	}
	s.locks.startRecovery(rids)
	s.fileLocks.startRecovery(rids)
	s.wg.Go(s.limitRecovery)
}

// limitRecovery requests fencing of mounts that do not come back in time.
func (s *Server) limitRecovery() {
	limit := time.NewTimer(recoveryTimeout)
	defer limit.Stop()
	select {
	case <-limit.C:
		s.carryOut(s.members.event((*membership.Table).RecoveryExpired))
	case <-s.members.recovered:
	case <-s.ctx.Done():
	}
}

// Missing is a mount that the last server knew and that has not come back yet.
type Missing struct {
	Rid  format.Rid
	Addr netip.Addr // the address of the mount's host
}

// Missing returns the mounts that this server still waits for, in the order of their ids.
func (s *Server) Missing() (list []Missing) {
	for _, rid := range s.members.unrecovered() {
		list = append(list, Missing{rid, s.members.addr(rid)})
	}
	return list
}
