// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"slices"
	"time"

	"scoutfs/cluster/server"
	"scoutfs/fence/arbiter"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/quorum"
)

// relay passes failed fence requests from the leader to the followers.
func (f *fencing) relay(a *quorum.Agent) {
	st := a.Status()
	if st.Role == quorum.RoleLeader {
		f.publish(st.Term)
		return
	}
	if !f.arbiter.Follow(f.now()) {
		return
	}
	list, _ := f.blocks().Requests(st.Term) // a member that cannot read its device does not help
	list = slices.DeleteFunc(list, func(q proof.Request) bool { return f.isAnnounced(q.Rid) })
	f.arbiter.Read(f.now(), list)
	if len(f.relayed()) > 0 {
		f.m.o.OnFence()
	}
}

func (f *fencing) publish(term format.Term) {
	var requests []arbiter.Request
	for _, s := range f.m.runner.fences.List() {
		requests = append(requests, requestOf(s))
	}
	list, write := f.arbiter.Lead(f.now(), term, requests)
	if !write {
		return
	}
	if err := f.blocks().SetRequests(term, list); err != nil {
		f.m.runner.rare.Warn("relay", "cannot pass fence requests to the other members: check the devices (dmesg, "+
			"multipath -ll)", "err", err)
		return
	}
	f.arbiter.Wrote()
}

// relayed returns the requests that a follower shows.
func (f *fencing) relayed() (list []server.FenceStatus) {
	now := f.now()
	for _, q := range f.arbiter.Shown(now) {
		list = append(list, server.FenceStatus{
			Rid: q.Rid, Addr: q.Addr(), Reason: q.Reason(),
			Created: time.Now().Add(q.Created - now), Error: now < q.Retry,
		})
	}
	return list
}

// fenceAnswers takes what a fence daemon does with the files of a request.
type fenceAnswers interface {
	Seen(format.Rid)
	MarkFenced(format.Rid) error
	MarkError(format.Rid) error
}

// requests returns the requests that the status tree shows, and where their answers go.
func (f *fencing) requests() ([]server.FenceStatus, fenceAnswers) {
	if list := f.relayed(); len(list) > 0 && !f.m.isLeader() {
		return list, f
	}
	return slices.DeleteFunc(f.m.runner.fences.List(), f.holds), f.m.runner.fences
}

// Seen implements [fenceAnswers] on a follower.
func (f *fencing) Seen(format.Rid) {}

// MarkFenced implements [fenceAnswers] on a follower.
func (f *fencing) MarkFenced(rid format.Rid) error {
	if err := f.blocks().AddDead(rid); err != nil {
		return err
	}
	f.arbiter.AgentSucceeded(rid)
	return nil
}

// MarkError implements [fenceAnswers] on a follower.
func (f *fencing) MarkError(rid format.Rid) error {
	f.arbiter.AgentFailed(f.now(), rid)
	return nil
}
