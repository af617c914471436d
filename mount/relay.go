// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"maps"
	"slices"
	"sync"
	"time"

	"scoutfs/format"
	"scoutfs/internal/base/syncs"
	"scoutfs/internal/base/text"
	"scoutfs/internal/cluster/clusterkey"
	"scoutfs/internal/fence/proof"
	"scoutfs/quorum"
	"scoutfs/server"
)

// A leader stays while a fence request fails, so the other members have to help it: they show the
// request to their own fence daemons. See doc/guide/fencing.md#when-a-fence-fails.
var (
	relayPoll  = syncs.Scaled(5 * time.Second)  // how often a follower looks for requests
	relayPause = syncs.Scaled(10 * time.Second) // after its agent has failed
	// oldMemberWait is the least age of a request for which a leader gives way to an earlier
	// release.
	oldMemberWait = syncs.Scaled(30 * time.Second)
)

// relay passes failed fence requests from the leader to the followers.
type relay struct {
	m *Mount

	// Of the goroutine that calls step.
	written     []proof.Request
	writtenTerm format.Term // 0 after a write that failed, which may have reached the device
	read        time.Time

	mu    sync.Mutex
	shown map[format.Rid]relayed // +checklocks:mu
}

// relayed is a request of the leader on a follower.
type relayed struct {
	proof.Request
	created, failed time.Time
}

// step is called once a second. It may block on the device.
func (r *relay) step() {
	a := r.m.agent.Load()
	if a == nil {
		return
	}
	st := a.Status()
	if st.Role == quorum.RoleLeader {
		r.show(nil)
		r.publish(st.Term)
		return
	}
	r.written = nil
	if time.Since(r.read) < relayPoll && len(r.list()) == 0 {
		return
	}
	r.read = time.Now()
	list, _ := r.m.fenceBlocks().Requests(st.Term) // a member that cannot read its device does not help
	r.show(slices.DeleteFunc(list, func(q proof.Request) bool {
		return q.Rid == r.m.rid || r.m.isAnnounced(q.Rid)
	}))
	if len(r.list()) > 0 {
		r.m.o.OnFence()
	}
}

// publish writes the requests that have failed on the leader's host, if they have changed.
func (r *relay) publish(term format.Term) {
	var list []proof.Request
	for _, s := range r.m.runner.fences.List() {
		if s.Failures > 0 && !s.Fenced && !s.Answers && !s.Stalled {
			list = append(list, proof.NewRequest(s.Rid, s.Addr, s.Reason))
			r.m.yielder.unfenced.Store(s.Rid, true)
		}
	}
	if slices.Equal(list, r.written) && (len(list) == 0 || term == r.writtenTerm) {
		return
	}
	if err := r.m.fenceBlocks().SetRequests(term, list); err != nil {
		r.m.runner.rare.Warn("relay", "cannot pass fence requests to the other members: check the devices (dmesg, "+
			"multipath -ll)", "err", err)
		r.written, r.writtenTerm = []proof.Request{{}}, 0
		return
	}
	r.written, r.writtenTerm = list, term
}

func (r *relay) show(list []proof.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.shown
	r.shown = nil
	for _, q := range list {
		x, ok := old[q.Rid]
		if !ok {
			x = relayed{Request: q, created: time.Now()}
		}
		if r.shown == nil {
			r.shown = make(map[format.Rid]relayed)
		}
		r.shown[q.Rid] = x
	}
}

// list returns the requests that a follower shows, in the order of their ids.
func (r *relay) list() (list []server.FenceStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, rid := range slices.Sorted(maps.Keys(r.shown)) {
		x := r.shown[rid]
		list = append(list, server.FenceStatus{
			Request: server.Request{Rid: rid, Addr: x.Addr(), Reason: x.Reason()}, Created: x.created,
			Error: !x.failed.IsZero() && time.Since(x.failed) < relayPause,
		})
	}
	return list
}

// Seen implements [fenceAnswers].
func (r *relay) Seen(format.Rid) {}

// MarkFenced implements [fenceAnswers].
func (r *relay) MarkFenced(rid format.Rid) error {
	if err := r.m.fenceBlocks().AddDead(rid); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.shown, rid)
	return nil
}

// MarkError implements [fenceAnswers].
func (r *relay) MarkError(rid format.Rid) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x, ok := r.shown[rid]; ok {
		x.failed = time.Now()
		r.shown[rid] = x
	}
	return nil
}

// fenceAnswers takes what a fence daemon does with the files of a request.
type fenceAnswers interface {
	Seen(format.Rid)
	MarkFenced(format.Rid) error
	MarkError(format.Rid) error
}

// fenceRequests returns the requests that the status tree shows, and where their answers go.
func (m *Mount) fenceRequests() ([]server.FenceStatus, fenceAnswers) {
	if m.isLeader() || len(m.relay.list()) == 0 {
		return m.runner.fences.List(), m.runner.fences
	}
	return m.relay.list(), &m.relay
}

// staysLeader reports whether this mount keeps leading although a request has failed. It gives way
// only if another leader would do better.
func (m *Mount) staysLeader(r server.FenceStatus) bool {
	s := m.status.clusterStatus()
	follows := func(rid string) bool {
		return slices.ContainsFunc(s.Slots, func(x SlotState) bool { return x.Rid == rid && x.State == SlotFollower })
	}
	// Members that are alive and cannot connect may reach each other, as behind a firewall.
	locked := 0
	for _, f := range s.Fencing {
		if !f.Answers && f.Reason != server.ReasonLeader && follows(f.Rid) {
			locked++
		}
	}
	if locked >= max(s.VotesNeeded, 2) {
		return false
	}
	// An earlier release on the host of the lost mount uses its proof only when it leads.
	return time.Since(r.Created) < oldMemberWait ||
		!slices.ContainsFunc(m.keys.Blocks().Members(&m.super.Quorum), func(o clusterkey.Member) bool {
			return !o.KnowsKeys() && o.Addr.Addr() == r.Addr && o.Rid != r.Rid && follows(text.Hex16(o.Rid))
		})
}
