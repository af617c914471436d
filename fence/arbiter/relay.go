// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"maps"
	"slices"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/fence/proof"
	"scoutfs/format"
)

// A leader stays while a fence request fails, so the other members have to help it: they show the
// request to their own fence daemons. See doc/design/fencing.md#when-a-fence-fails.
var (
	relayPoll  = syncs.Scaled(5 * time.Second)  // how often a follower looks for requests
	relayPause = syncs.Scaled(10 * time.Second) // how long a follower waits after its agent has failed
)

type relay struct {
	written     []proof.Request
	writtenTerm format.Term
	unsure      bool // the last write has failed, and may have reached the device

	nextRead time.Duration
	lastRead time.Duration
	shown    map[format.Rid]Relayed
}

// Request is a fence request of this mount's server.
type Request struct {
	proof.Request
	Failed  bool // the request has failed at least once
	Fenced  bool
	Answers bool // the mount is back
	Stalled bool // the mount responds, but its devices hang
	Seen    bool // an agent may be at work
}

// Relayed is a request of the leader on a follower.
type Relayed struct {
	proof.Request
	Created time.Duration
	Retry   time.Duration // the request shows an error until then
}

// Lead is the event that this mount leads, and that its server has these requests. If write is
// true, the mount writes the list to the device and calls [Machine.Wrote].
func (m *Machine) Lead(now time.Duration, term format.Term, requests []Request) (list []proof.Request, write bool) {
	if m.Standing(now) != Backed {
		requests = nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &m.relay
	r.shown = nil
	for _, q := range requests {
		if q.Failed && !q.Fenced && !q.Answers && !q.Stalled {
			list = append(list, q.Request)
			m.unfenced[q.Rid] = true
		}
	}
	if !r.unsure && slices.Equal(list, r.written) && (len(list) == 0 || term == r.writtenTerm) {
		return nil, false
	}
	r.written = list
	r.writtenTerm = term
	r.unsure = true
	return list, true
}

// Wrote is the event that the list of [Machine.Lead] is on the device.
func (m *Machine) Wrote() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.relay.unsure = false
}

// Follow is the event that this member does not lead. If read is true, the mount reads the leader's
// requests and calls [Machine.Read].
func (m *Machine) Follow(now time.Duration) (read bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &m.relay
	r.written = nil
	r.unsure = false
	if now < r.nextRead && len(r.shown) == 0 {
		return false
	}
	r.nextRead = now + relayPoll
	return true
}

// Read is the event that the device has these requests for mounts that are not known to be dead.
func (m *Machine) Read(now time.Duration, list []proof.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	shown := make(map[format.Rid]Relayed)
	for _, q := range list {
		if old, ok := m.relay.shown[q.Rid]; ok {
			shown[q.Rid] = old
		} else if q.Rid != m.own {
			shown[q.Rid] = Relayed{Request: q, Created: now}
		}
	}
	m.relay.shown = shown
	m.relay.lastRead = now
}

// Shown returns the requests that a follower shows to its fence daemon, in the order of their ids.
// The follower needs a majority itself: the leader may be unable to withdraw its requests, or be of
// a release that does not.
func (m *Machine) Shown(now time.Duration) (list []Relayed) {
	if m.Standing(now) != Backed {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if now-m.relay.lastRead > countAge { // this mount's device hangs, so it would miss a withdrawal
		return nil
	}
	for _, rid := range slices.Sorted(maps.Keys(m.relay.shown)) {
		list = append(list, m.relay.shown[rid])
	}
	return list
}

// AgentSucceeded is the event that a follower's agent has fenced a mount, and that the death is
// announced.
func (m *Machine) AgentSucceeded(rid format.Rid) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.relay.shown, rid)
}

// AgentFailed is the event that a follower's agent could not fence a mount.
func (m *Machine) AgentFailed(now time.Duration, rid format.Rid) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if q, ok := m.relay.shown[rid]; ok {
		q.Retry = now + relayPause
		m.relay.shown[rid] = q
	}
}
