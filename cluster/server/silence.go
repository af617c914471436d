// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"slices"
	"sync"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// ClusterFencer is the part of a mount that decides when its server may fence. A fence needs a
// majority of the members. If the disks can refuse a mount's writes, the fence is certain and harms
// no host, so the server need not wait for connections to time out.
type ClusterFencer interface {
	// MembersAnswer gets the number of members that answer probes, with the server's own one. It
	// does not block.
	MembersAnswer(n int)
	// Holds reports whether a request is kept from agents and disks for now. It does not block.
	Holds(FenceStatus) bool
	// SilenceLimit is how long the mount may leave the server without a response, or 0 if the disks
	// cannot fence it. It does not block.
	SilenceLimit(rid format.Rid) time.Duration
	// IsSilentLeader reports whether the mount led before this server, and none of its election
	// messages has arrived within that limit. It does not block.
	IsSilentLeader(rid format.Rid) bool
	// HasReservation reports whether SilenceLimit can ever be more than 0.
	HasReservation() bool
}

var silencePeriod = syncs.Scaled(time.Second)

// lateAnswer is the number of periods without a response after which a member does not count for a
// majority.
const lateAnswer = 3

// silenceWatch counts the members that respond. It also has mounts fenced that the disks can fence
// and that do not respond, whatever the state of their connections. See
// doc/design/fencing.md#reservations.
type silenceWatch struct {
	s      *Server
	fencer ClusterFencer

	mu     sync.Mutex
	mounts map[format.Rid]*silence // guarded by mu
}

// silence counts periods, not time, so that a server that was stopped reads the responses first.
type silence struct {
	asking bool // a probe has no response yet
	missed int  // periods since the last response
	blamed int  // the last ones of them, in which the server itself was not cut off
}

func (s *Server) silenceLoop() {
	fencer := s.members.o.Cluster
	if fencer == nil {
		return
	}
	w := &silenceWatch{s: s, fencer: fencer, mounts: make(map[format.Rid]*silence)}
	tick := time.NewTicker(silencePeriod)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		if !fencer.HasReservation() && votesNeeded(s.Super()) == 1 {
			continue
		}
		ask, overdue := w.period()
		for _, rid := range ask {
			w.probe(rid)
		}
		for _, rid := range overdue {
			s.carryOut(s.members.eventOf(rid, (*membership.Table).Silent))
		}
	}
}

// period returns the mounts that get a probe now, and those that have to be fenced.
func (w *silenceWatch) period() (ask, overdue []format.Rid) {
	s := w.s
	rids := slices.Concat(queryAll(s.members, (*membership.Table).Greeters), s.members.unrecovered())
	rids = slices.DeleteFunc(rids, func(rid format.Rid) bool { return rid == s.o.Rid || !s.knows(rid) })
	slices.Sort(rids)
	rids = slices.Compact(rids)
	members := queryAll(s.members, (*membership.Table).Members)
	if !w.fencer.HasReservation() {
		rids = slices.DeleteFunc(rids, func(rid format.Rid) bool { return !slices.Contains(members, rid) })
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	mounts := make(map[format.Rid]*silence, len(rids))
	heard := 1 // members
	for _, rid := range rids {
		m := w.mounts[rid]
		if m == nil {
			m = new(silence)
		}
		mounts[rid] = m
		if m.missed++; !m.asking {
			m.asking, ask = true, append(ask, rid)
		}
		if slices.Contains(members, rid) && m.missed < lateAnswer {
			heard++
		}
	}
	w.mounts = mounts
	w.fencer.MembersAnswer(heard)
	if !w.fencer.HasReservation() {
		return ask, nil
	}
	cutOff := heard < votesNeeded(s.Super())
	for _, rid := range rids {
		m := mounts[rid]
		if m.blamed++; cutOff {
			m.blamed = 0
		}
		limit := w.fencer.SilenceLimit(rid)
		// A leader without a network can still record that it has stopped. Its time is over too.
		if s.members.state(rid) == membership.Returning && w.fencer.IsSilentLeader(rid) {
			limit = min(limit, silencePeriod)
		}
		if limit > 0 && time.Duration(m.blamed-1)*silencePeriod >= limit {
			overdue = append(overdue, rid)
		}
	}
	return ask, overdue
}

// probe asks a mount about its devices, which it answers from memory, also during an upgrade.
func (w *silenceWatch) probe(rid format.Rid) {
	args := format.NetOpenInoMapArgs{Group: format.HealthGroup}
	err := rpc.MountOpenInoMap.Send(w.s.net(), rid, args, func(_ format.NetOpenInoMap, err error) {
		if w.probeEnded(rid, err == nil || malformed(err)) {
			w.s.responded(rid)
		}
	})
	if err != nil { // it has not greeted this server
		w.probeEnded(rid, false)
	}
}

// probeEnded reports whether a mount is back that was silent.
func (w *silenceWatch) probeEnded(rid format.Rid, responded bool) (back bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.mounts[rid]
	if m == nil {
		return false
	}
	m.asking = false
	if responded {
		back, *m = m.missed >= lateAnswer, silence{}
	}
	return back
}
