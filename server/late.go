// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/store"
	"scoutfs/internal/timescale"
	"scoutfs/lock"
	"scoutfs/rpc"
	"scoutfs/server/membership"
)

// A mount whose devices hang answers all questions, but cannot write back what it changed
// under a lock, and keeps the lock for as long as that lasts. So the server looks
// for locks that were not given back in time, names them in the log and in the status, and
// asks those mounts whether their devices answer. If they do not, while those of the server
// do, it has the mount fenced.
//
// A lock can be late for good reasons: much is to be written to a slow device, or the mount
// waits for this server, for an archive or for a program. Such mounts report progress, or
// nothing that hangs, and are left alone; so are those of the original, which report nothing.
var (
	latePeriod  = timescale.Of(5 * time.Second)
	lateReport  = 3 * latePeriod // a lock is late
	lateTimeout = time.Minute    // a mount with late locks whose devices hang is fenced
)

// LateMount is a mount that has not given back locks in time.
type LateMount struct {
	Rid     format.Rid
	Addr    netip.Addr      // of its host
	Locks   int             // that are late
	Lock    string          // what the first of them covers
	Mode    format.LockMode // in which the mount has that one
	Waited  time.Duration   // since the server asked for it
	Reports bool            // Stalled is known
	Stalled time.Duration   // since a device of the mount answered; 0 if they work
}

// lateMounts has the mounts with late locks.
type lateMounts struct {
	s *Server

	mu     sync.Mutex
	mounts map[format.Rid]*lateMount // +checklocks:mu
	probed bool                      // +checklocks:mu; the server's own devices have answered in this period
	probes bool                      // +checklocks:mu; they are being asked
}

type lateMount struct {
	LateMount
	fresh bool // Stalled was reported in this period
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
			l.judge(l.s.locks.late())
		}
	}
}

// late begins a period and returns the mounts with late locks.
func (k *lockService) late() []lock.Late {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.state.Tick()
	return k.state.Late(int(lateReport / latePeriod))
}

// judge takes over which mounts are late now, and has those fenced whose time is over.
func (l *lateMounts) judge(list []lock.Late) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for rid, m := range l.mounts {
		if !slices.ContainsFunc(list, func(x lock.Late) bool { return x.Rid == rid }) {
			delete(l.mounts, rid)
			if l.s.knows(rid) { // else it was fenced, or has left
				l.s.o.Log.Info("mount has given back its late locks", "rid", ridString(rid), "address", m.Addr)
			}
			l.s.members.eventOf(rid, (*membership.Table).DevicesRespond)
		}
	}
	hangs := false
	for i := range list {
		l.judgeLocked(&list[i])
		hangs = hangs || l.mounts[list[i].Rid].Stalled > 0
	}
	l.probed = false
	if hangs && !l.probes {
		l.probes = true
		l.s.wg.Go(l.probeDevices)
	}
}

// judgeLocked does that for one mount.
func (l *lateMounts) judgeLocked(x *lock.Late) {
	m := l.mounts[x.Rid]
	first := m == nil
	if first {
		m = &lateMount{LateMount: LateMount{Rid: x.Rid}}
		l.mounts[x.Rid] = m
	}
	m.Addr, m.Locks, m.Lock, m.Mode = l.s.members.addr(x.Rid), x.Locks, lock.Describe(x.Key), x.Mode
	m.Waited = time.Duration(x.Periods) * latePeriod
	if first {
		l.s.o.Log.Warn("mount does not give back a lock that other mounts wait for: see scoutfs quorum-status for the reason", "rid", ridString(x.Rid), "address", m.Addr,
			"lock", m.Lock, "mode", m.Mode, "locks", m.Locks, "waited", m.Waited)
	}
	if x.Rid == l.s.o.Rid {
		l.judgeOwn(m)
		return
	}
	limit := l.s.o.LateTimeout()
	hung := limit - lateReport
	periods := int(hung / latePeriod)
	if m.Waited < limit || m.Stalled < hung {
		periods = math.MaxInt
	}
	hangs := m.fresh && m.Stalled > 0 && l.probed
	l.s.members.event(func(t *membership.Table) []membership.Action { return t.Hung(x.Rid, hangs, periods) })
	m.fresh = false
	if query(l.s.members, x.Rid, (*membership.Table).IsConnected) {
		l.askHealth(x.Rid)
	}
}

// askHealth asks a mount whether its devices answer.
func (l *lateMounts) askHealth(rid format.Rid) {
	args := format.NetOpenInoMapArgs{Group: format.HealthGroup}
	err := rpc.MountOpenInoMap.Send(l.s.net(), rid, args, func(r format.NetOpenInoMap, err error) {
		if err != nil && !malformed(err) {
			return
		}
		h, ok := r.Health()
		l.mu.Lock()
		defer l.mu.Unlock()
		if m := l.mounts[rid]; m != nil {
			m.fresh, m.Reports, m.Stalled = true, ok, h.Stalled
		}
	})
	if err != nil {
		l.s.o.Log.Debug("mount cannot be asked for its devices", "rid", ridString(rid), "err", err)
	}
}

// judgeOwn looks at the mount of this very process. No server can have its own mount fenced, so
// another member has to serve if there is one.
func (l *lateMounts) judgeOwn(m *lateMount) {
	m.Reports, m.Stalled = true, max(block.Stalled(l.s.o.Meta), block.Stalled(l.s.o.Data))
	if m.Stalled >= deviceTimeout && l.s.OtherMembers() > 0 {
		l.s.fail(fmt.Errorf("server: a device of this host has completed no requests for %v and other mounts wait for the locks of its mount: another member has to serve",
			m.Stalled.Round(time.Second)))
	}
}

// OtherMembers is how many quorum members are connected, without that of this server. It does
// not wait for a commit.
func (s *Server) OtherMembers() int { return queryAll(s.members, (*membership.Table).OtherMembers) }

// probeDevices makes sure that the server's own devices answer, also to writes: if all hosts have lost
// them, no mount is to blame. It ends when they do.
func (l *lateMounts) probeDevices() {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	err := l.s.store.Update(l.s.ctx, func(*store.Hold) error { return nil })
	if err == nil {
		err = block.ReadAt(l.s.o.Data, buf, block.SuperOff)
	}
	if err == nil {
		err = l.s.o.Data.Flush()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.probes, l.probed = false, err == nil
}

// LateMounts returns the mounts that have not given back locks in time.
func (s *Server) LateMounts() (list []LateMount) {
	s.late.mu.Lock()
	defer s.late.mu.Unlock()
	for _, m := range s.late.mounts {
		list = append(list, m.LateMount)
	}
	slices.SortFunc(list, func(a, b LateMount) int { return int(b.Waited - a.Waited) })
	return list
}
