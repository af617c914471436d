// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/text"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// FenceOptions say how the requests of a table get answered.
type FenceOptions struct {
	// Proof reports whether the mount is known to be dead, by what this host
	// can tell; then a request is fenced as soon as it is made. May be nil.
	Proof func(format.Rid) bool
	// Fencer is asked for each request; nil: requests wait for an agent to
	// call MarkFenced or MarkError.
	Fencer Fencer
	// Cluster can hold requests back, and says when a silent mount is fenced. If it is nil, no
	// request is held back, and the server waits for connections to time out.
	Cluster ClusterFencer
	// OnFenced is called when the mount of a request is fenced. May be nil.
	OnFenced func(Request)
	// Remedy is the command by which an administrator confirms that a mount is dead when it
	// could not be fenced. May be nil.
	Remedy func(format.Rid) string
	// Stay is asked while a request has failed, or a mount holds it back. If it returns true, the
	// server keeps running and renews the request. Otherwise, or if Stay is nil, the server stops,
	// so that another one tries.
	Stay func(FenceStatus) bool
	Log  *slog.Logger // nil: none
}

// FenceStatus is one request as others see it.
type FenceStatus struct {
	Request
	Created time.Time
	Fenced  bool
	Error   bool
	Seen    bool // it was read, so an agent may be at work
	// Answers says that the mount is back. It goes on unless the agent, which may have
	// begun, succeeds.
	Answers  bool
	Failures int // how often an agent has failed, or has not answered in time
}

// FenceTable holds the fence requests of a mount's servers. It is safe for
// concurrent use. See doc/design/fencing.md#fence-requests.
type FenceTable struct{ members }

// fencing is a fence request that waits for an answer, or for the reclaim of the mount.
type fencing struct {
	Request
	created time.Time
	timer   *time.Timer
	ctx     context.Context // the context of the call of the fencer
	cancel  context.CancelFunc

	failures int         // guarded by the mutex of the table
	busy     atomic.Bool // the fencer runs
}

// NewFenceTable returns an empty table.
func NewFenceTable(o FenceOptions) *FenceTable {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	f := &FenceTable{members{o: o, fences: make(map[format.Rid]*fencing), changed: make(chan struct{})}}
	f.init(0, 0)
	return f
}

// List returns the requests, oldest first.
func (f *FenceTable) List() []FenceStatus {
	f.mu.RLock()
	defer f.mu.RUnlock()
	list := make([]FenceStatus, 0, len(f.fences))
	for _, r := range f.fences {
		list = append(list, f.statusLocked(r))
	}
	slices.SortFunc(list, func(a, b FenceStatus) int {
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.Rid, b.Rid))
	})
	return list
}

func (m *members) statusLocked(r *fencing) FenceStatus {
	q := m.table.Fence(r.Rid)
	s := FenceStatus{Request: r.Request, Created: r.created, Seen: q.Seen, Failures: r.failures,
		Fenced: m.table.State(r.Rid) == membership.Fenced,
		Error:  q.Answer == membership.Failed, Answers: q.Answer == membership.Responds}
	s.Stalled = q.Stalled
	return s
}

// Changed is closed at the next change of the table.
func (f *FenceTable) Changed() <-chan struct{} {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.changed
}

// MarkFenced says that the mount can write to neither device any more. It
// returns ENOENT if there is no such request.
func (f *FenceTable) MarkFenced(rid format.Rid) error { return f.mark(rid, true) }

// MarkError says that the mount could not be fenced. It returns ENOENT if
// there is no such request.
func (f *FenceTable) MarkError(rid format.Rid) error { return f.mark(rid, false) }

func (f *FenceTable) mark(rid format.Rid, done bool) error {
	f.mu.RLock()
	r := f.fences[rid]
	f.mu.RUnlock()
	if r == nil {
		return fmt.Errorf("server: fence request of %s: %w", text.Hex16(rid), syscall.ENOENT)
	}
	f.answered(r, done)
	return nil
}

// Seen notes that an agent reads a request, which may fence the mount.
func (f *FenceTable) Seen(rid format.Rid) { f.tell(rid, (*membership.Table).FenceSeen) }

// proven reports whether the mount is known to be dead.
func (m *members) proven(rid format.Rid) bool { return m.o.Proof != nil && m.o.Proof(rid) }

// runFencer lets the fencer answer a request, unless it is still at work. It ends at the latest
// soon after the request is removed.
func (m *members) runFencer(r *fencing) {
	if m.o.Fencer == nil || r.busy.Swap(true) {
		return
	}
	err := m.o.Fencer.Fence(r.ctx, r.Request)
	r.busy.Store(false)
	if err != nil && r.ctx.Err() == nil {
		m.o.Log.Error("fencing failed: see scoutfs quorum-status", "rid", text.Hex16(r.Rid), "err", err)
	}
	m.answered(r, err == nil)
}

// isHeld reports whether the fencer keeps a request from agents and disks.
func (m *members) isHeld(r FenceStatus) bool {
	return m.o.Cluster != nil && m.o.Cluster.Holds(r)
}

// fenceExpired turns a request without an answer into an error, unless no agent could see it.
func (m *members) fenceExpired(r *fencing) {
	m.mu.RLock()
	s := m.statusLocked(r)
	isOpen := m.fences[r.Rid] == r
	m.mu.RUnlock()
	if isOpen && !s.Seen && m.isHeld(s) {
		r.timer.Reset(fenceTimeout)
		return
	}
	if query(m, r.Rid, (*membership.Table).Fence).Answer == membership.Requested {
		m.o.Log.Error("fence request was not answered in time: check scoutfs fenced on this host, "+
			"and see scoutfs quorum-status", "rid", text.Hex16(r.Rid))
	}
	// A failure would drop this request, and the fence daemon would stop a slow agent each time.
	q := query(m, r.Rid, (*membership.Table).Fence)
	if q.Stalled && q.Seen && r.ctx.Err() == nil && time.Since(r.created) < agentTimeout {
		m.mu.Lock()
		defer m.mu.Unlock()
		r.timer.Reset(fenceTimeout)
		return
	}
	m.answered(r, false)
}

// givesUp reports whether the server has to stop because of a request. No server can serve its own
// mount after it has lost it.
func (s *Server) givesUp(r FenceStatus) bool {
	stay := s.members.o.Stay
	isStuck := r.Error || s.members.isHeld(r)
	return isStuck && !r.Fenced && (stay == nil || r.Rid == s.o.Rid || !stay(r))
}

// renew lets agents try a failed request again.
func (m *members) renew(r *fencing) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fences[r.Rid] == r && m.table.FenceRenewed(r.Rid) {
		r.timer.Reset(fenceTimeout)
		m.touchLocked()
		go m.runFencer(r)
	}
}

// answered is called with the answer to a request, which may be over.
func (m *members) answered(r *fencing, done bool) {
	m.event(func(t *membership.Table) []membership.Action {
		if m.fences[r.Rid] != r {
			return nil
		}
		return t.FenceAnswered(r.Rid, done)
	})
}

// prove looks whether mounts that do not respond are known to be dead. left is true if some are
// not.
func (m *members) prove() (left bool) {
	for _, rid := range queryAll(m, (*membership.Table).Suspects) {
		if m.proven(rid) {
			m.eventOf(rid, (*membership.Table).Dead)
		} else {
			left = true
		}
	}
	return left
}

// reasons are those of new fence requests.
var reasons = map[membership.Kind]string{
	membership.FenceLeader: ReasonLeader, membership.FenceUnrecovered: ReasonRecovery,
	membership.FenceLost: ReasonReconnect,
}

// fenceLocked carries out an action about a fence request. It returns what is to be done without
// the mutex.
func (m *members) fenceLocked(a membership.Action) (later func()) {
	m.touchLocked()
	r := m.fences[a.Rid]
	switch {
	case reasons[a.Kind] != "":
		q := Request{
			Rid: a.Rid, Addr: m.table.Addr(a.Rid), Reason: reasons[a.Kind], Stalled: m.table.Fence(a.Rid).Stalled,
		}
		r = &fencing{Request: q, created: time.Now()}
		r.ctx, r.cancel = context.WithCancel(context.Background())
		r.timer = time.AfterFunc(fenceTimeout, func() { m.fenceExpired(r) })
		m.fences[a.Rid] = r
		return func() { m.beginFence(r) }
	case r == nil: // a mount that has left is reclaimed
		return func() {}
	case a.Kind == membership.FenceUrgent:
		r.timer.Reset(fenceTimeout)
	case a.Kind == membership.FenceFailed:
		r.timer.Stop()
		r.failures++
		time.AfterFunc(min(time.Duration(r.failures)*renewStep, renewMax), func() { m.renew(r) })
	case a.Kind != membership.FenceKept:
		r.timer.Stop()
	}
	if m.table.Fence(a.Rid).Answer == membership.NoRequest {
		r.cancel()
		delete(m.fences, a.Rid)
	}
	return func() { m.logFence(a.Kind, r) }
}

// beginFence has a mount fenced, unless it is known to write nothing any more.
func (m *members) beginFence(r *fencing) {
	log := m.o.Log.With("rid", text.Hex16(r.Rid), "address", r.Addr, "reason", r.Reason)
	if m.state(r.Rid) == membership.Fenced || m.proven(r.Rid) {
		log.Warn("mount is gone and can write nothing any more: mount it again on its host, unless its supervisor does")
		m.answered(r, true)
		return
	}
	if r.Stalled {
		log.Error("devices of a mount hang while other mounts wait for its locks: it has to be fenced; " +
			"check the devices of its host")
	}
	log.Warn("mount is to be fenced: see scoutfs quorum-status if that lasts")
	go m.runFencer(r)
}

func (m *members) logFence(k membership.Kind, r *fencing) {
	log := m.o.Log.With("rid", text.Hex16(r.Rid), "address", r.Addr, "reason", r.Reason)
	remedy := log
	if m.o.Remedy != nil {
		remedy = log.With("command", m.o.Remedy(r.Rid))
	}
	switch k {
	case membership.FenceDone:
		log.Info("mount is fenced")
		if m.o.OnFenced != nil {
			m.o.OnFenced(r.Request)
		}
	case membership.FenceWithdrawn:
		log.Warn("mount answers again and need not be fenced: check the load and network of its host")
	case membership.FenceKept:
		log.Warn("mount that is to be fenced answers again: it goes on unless the fence agent succeeds; " +
			"check the load and network of its host")
	case membership.FenceDropped:
		remedy.Error("mount whose devices hang could not be fenced: it keeps its locks, " +
			"and the server tries again in a minute. " +
			"Or make sure that it cannot write any more, then run the command on the leader's host")
	case membership.FenceFailed:
		remedy.Error("mount could not be fenced: the request is repeated. " +
			"Or make sure that it cannot write any more, then run the command on this host")
	}
}

// clear removes all requests, when a server ends.
func (m *members) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range m.fences {
		r.timer.Stop()
		r.cancel()
	}
	clear(m.fences)
	m.touchLocked()
}
