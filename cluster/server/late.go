// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/block"
	"scoutfs/cluster/lock"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
)

// A mount whose devices hang answers all questions, but cannot write back what it changed
// under a lock, and keeps the lock for as long as that lasts. So the server looks
// for locks that were not given back in time, names them in the log and in the status, and
// asks those mounts whether their devices answer. If they do not, while those of the server
// do, it has the mount fenced. The same holds for [laggards].
//
// A lock can be late for good reasons: much is to be written to a slow device, or the mount
// waits for this server, for an archive or for a program. Such mounts report progress, or
// nothing that hangs, and are left alone; so are those of the original, which report nothing.
var (
	latePeriod  = syncs.Scaled(time.Second)
	lateFresh   = 5 * latePeriod  // the answer of a mount or of a device counts for that long
	lateReport  = 15 * latePeriod // a lock is late
	lateTimeout = time.Minute     // a mount whose devices hang is fenced for its locks
	fenceRetry  = 60 * latePeriod // the pause after a failed request to fence such a mount
	// ownStall is how long the data device of the leader may hang while other mounts wait for
	// its locks. It is short because the next leader then needs blameTime, and an election ends
	// no mount.
	ownStall = 10 * latePeriod
)

// lateWatch is for how many periods a lock is awaited before its mount is asked about its devices.
const lateWatch = 2

// LateMount is a mount that has not given back locks in time.
type LateMount struct {
	Rid     format.Rid
	Addr    netip.Addr      // the address of the mount's host
	Locks   int             // the number of late locks
	Lock    string          // what the first of them covers
	Mode    format.LockMode // the mode in which the mount holds that lock
	Waited  time.Duration   // the time since the server asked for that lock
	Reports bool            // Stalled is known
	Stalled time.Duration   // how long a device of the mount has not answered; 0 if both work
}

// lateMounts has the mounts whose locks have been awaited for lateWatch periods or longer,
// and the overdue [laggards]. Those may have no late lock.
type lateMounts struct {
	s     *Server
	probe deviceProbe

	mu     sync.Mutex
	mounts map[format.Rid]*lateMount // guarded by mu
}

type lateMount struct {
	LateMount
	logged    bool
	loggedLag bool
	asking    bool      // a question about its devices has no answer yet
	reported  time.Time // when it reported Stalled
	spared    time.Time // there is no new fence request before
}

func (l *lateMounts) init(s *Server) {
	l.s = s
	l.mounts = make(map[format.Rid]*lateMount)
}

// watchLoop looks at the locks once a period.
func (l *lateMounts) watchLoop() {
	tick := time.NewTicker(latePeriod)
	defer tick.Stop()
	for {
		select {
		case <-l.s.ctx.Done():
			return
		case <-tick.C:
			l.judge(withLaggards(l.s.locks.late(), l.s.logs.laggards.overdue()))
		}
	}
}

// late begins a period and returns the mounts with late locks.
func (k *lockService) late() []lock.Late {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state.Tick()
	return k.state.Late(lateWatch)
}

func withLaggards(list []lock.Late, rids []format.Rid) []lock.Late {
	for _, rid := range rids {
		if !slices.ContainsFunc(list, func(x lock.Late) bool { return x.Rid == rid }) {
			list = append(list, lock.Late{Rid: rid})
		}
	}
	return list
}

// judge takes over which mounts are late now, and has those fenced whose time is over.
func (l *lateMounts) judge(list []lock.Late) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for rid, m := range l.mounts {
		if !slices.ContainsFunc(list, func(x lock.Late) bool { return x.Rid == rid }) {
			delete(l.mounts, rid)
			if m.logged && l.s.knows(rid) { // else it was fenced, or has left
				l.s.o.Log.Info("mount has given back its late locks", "rid", text.Hex16(rid), "address", m.Addr)
			}
			l.s.members.eventOf(rid, (*membership.Table).DevicesRespond)
		}
	}
	for i := range list {
		l.judgeLocked(&list[i])
	}
}

// judgeLocked does that for one mount.
func (l *lateMounts) judgeLocked(x *lock.Late) {
	m := l.mounts[x.Rid]
	if m == nil {
		m = &lateMount{Rid: x.Rid}
		l.mounts[x.Rid] = m
	}
	m.Addr, m.Locks, m.Lock, m.Mode = l.s.members.addr(x.Rid), x.Locks, lock.Describe(x.Key), x.Mode
	m.Waited = time.Duration(x.Periods) * latePeriod
	if m.Waited >= lateReport && !m.logged {
		m.logged = true
		l.s.o.Log.Warn("mount does not give back a lock that other mounts wait for: "+
			"see scoutfs quorum-status for the reason", "rid", text.Hex16(x.Rid), "address", m.Addr,
			"lock", m.Lock, "mode", m.Mode, "locks", m.Locks, "waited", m.Waited)
	}
	if x.Locks == 0 && m.Stalled >= lateReport && !m.loggedLag {
		m.loggedLag = true
		l.s.o.Log.Warn("mount cannot commit, so watches and dumps wait for it, and it will be fenced: "+
			"check its devices", "rid", text.Hex16(x.Rid), "address", m.Addr, "stalled", m.Stalled.Round(time.Second))
	}
	if x.Rid == l.s.o.Rid {
		l.judgeOwn(m)
		return
	}
	l.judgeOther(m)
	if !m.asking && query(l.s.members, x.Rid, (*membership.Table).IsConnected) {
		m.asking = l.askHealth(m)
	}
}

// patience is how long the devices of this server must work while those of another mount hang,
// before that mount is fenced.
func (s *Server) patience() time.Duration { return max(s.o.LateTimeout()-lateReport, blameTime) }

// judgeOther has a mount fenced whose devices have hung for the whole timeout, if the devices of
// the server worked for the last part of it. The hang may be older than this server.
func (l *lateMounts) judgeOther(m *lateMount) {
	limit, age := l.s.o.LateTimeout(), time.Since(m.reported)
	hangs := m.Stalled > 0 && age < lateFresh
	if hangs {
		l.probe.start(l.s)
	}
	periods := int(l.s.patience() / latePeriod)
	if query(l.s.members, m.Rid, (*membership.Table).Fence).Answer != membership.NoRequest {
		m.spared = time.Now().Add(fenceRetry)
	}
	if m.Stalled+age < limit || time.Now().Before(m.spared) {
		periods = math.MaxInt
	}
	hangs = hangs && l.probe.succeededWithin(lateFresh)
	l.s.members.event(func(t *membership.Table) []membership.Action { return t.Hung(m.Rid, hangs, periods) })
}

// askHealth asks a mount whether its devices answer. It reports whether an answer is to come.
func (l *lateMounts) askHealth(m *lateMount) bool {
	args := format.NetOpenInoMapArgs{Group: format.HealthGroup}
	err := rpc.MountOpenInoMap.Send(l.s.net(), m.Rid, args, func(r format.NetOpenInoMap, err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		m.asking = false
		if err == nil || malformed(err) {
			h, ok := r.Health()
			m.reported, m.Reports, m.Stalled = time.Now(), ok, h.Stalled
		}
	})
	if err != nil {
		l.s.o.Log.Debug("mount cannot be asked for its devices", "rid", text.Hex16(m.Rid), "err", err)
	}
	return err == nil
}

// judgeOwn looks at the mount of this very process. No server can have its own mount fenced, so
// another member has to serve if there is one.
func (l *lateMounts) judgeOwn(m *lateMount) {
	meta, data := block.Stalled(l.s.o.Meta), block.Stalled(l.s.o.Data)
	m.Reports, m.Stalled = true, max(meta, data)
	if (meta >= deviceTimeout || data >= ownStall) && l.s.OtherMembers() > 0 {
		l.s.fail(fmt.Errorf("server: a device of this host has completed no requests for %v and other mounts wait "+
			"for its mount: another member has to serve",
			m.Stalled.Round(time.Second)))
	}
}

// OtherMembers is how many quorum members are connected, without that of this server. It does
// not wait for a commit.
func (s *Server) OtherMembers() int { return queryAll(s.members, (*membership.Table).OtherMembers) }

// LateMounts returns the mounts that have not given back locks in time.
func (s *Server) LateMounts() (list []LateMount) {
	s.late.mu.Lock()
	defer s.late.mu.Unlock()
	for _, m := range s.late.mounts {
		if m.Waited >= lateReport {
			list = append(list, m.LateMount)
		}
	}
	slices.SortFunc(list, func(a, b LateMount) int { return int(b.Waited - a.Waited) })
	return list
}
