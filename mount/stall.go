// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/syncs"
	"scoutfs/quorum"
)

// A device that hangs returns no errors: its requests just do not end. So every mount checks
// whether its devices complete any requests, see [block.Progress]. A device that keeps failing
// counts as stalled too, see [failures].
var (
	stallPoll   = syncs.Scaled(2 * time.Second)  // releaseLoop looks for killed daemons at this interval too
	stallReport = syncs.Scaled(15 * time.Second) // a stall of this length is logged and shown in the status
	// leaderStall is how long the metadata device of a leader may be stalled before another member
	// should lead. That one waits for the rest of lock_revoke_timeout_ms before it has this mount
	// fenced.
	leaderStall = syncs.Scaled(12 * time.Second)
)

// stalled is how long a device has had requests and completed none.
func (d *devices) stalled() time.Duration { return max(d.meta.Stalled(), d.data.Stalled()) }

// stallLoop detects devices that hang. It also wakes releaseLoop, which may block on a device:
// one timer is enough for both.
func (m *Mount) stallLoop(ctx context.Context) {
	tick := time.NewTicker(stallPoll)
	defer tick.Stop()
	reported := make(map[*fencedDevice]bool)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		syncs.Wake(m.release)
		m.keepCommitting()
		for _, d := range []*fencedDevice{m.dev.meta, m.dev.data} {
			m.watchFailures(d)
			since := d.Stalled()
			switch {
			case since >= stallReport && !reported[d]:
				reported[d] = true
				m.log.Error("device completes no requests: operations that need it wait; check its paths (dmesg, "+
					"multipath -ll)", "device", d.Name(), "since", since.Round(time.Second))
			case since == 0 && reported[d]:
				reported[d] = false
				m.log.Info("device completes requests again", "device", d.Name())
			}
		}
		if since := m.dev.meta.Stalled(); since >= leaderStall {
			m.runner.resign(since)
		}
		if a := m.agent.Load(); a != nil && m.dev.stalled() > 0 {
			a.RepeatResignation()
		}
	}
}

// keepCommitting makes an idle mount commit after a device has failed a request, which shows
// whether it still can, and while a trigger waits for a commit.
func (m *Mount) keepCommitting() {
	needed := m.dev.meta.failures.isRecent() || m.dev.data.failures.isRecent() || m.status.triggers.needCommit()
	if e := m.engine.Load(); e != nil && needed {
		e.CommitWhenDue()
	}
}

// resign ends the leadership of this mount if another member can lead: its heartbeats would
// prevent the election, while its server cannot serve. Requests that are still pending can reach
// the device later, so the next leader fences this mount if it keeps hanging.
func (s *serverRunner) resign(since time.Duration) {
	if !s.replaceable() {
		return
	}
	s.mu.Lock()
	leads := s.st != quorum.Down && s.st != quorum.Stuck
	if leads {
		s.st = quorum.Stuck
		s.cancel()
	}
	s.mu.Unlock()
	if !leads {
		return
	}
	err := fmt.Errorf("mount: device %s has not answered for %v: %w", s.m.dev.meta.Name(),
		since.Round(time.Second), syscall.EIO)
	s.m.log.Error("the server of this mount hangs: another member has to lead; check the devices (dmesg, "+
		"multipath -ll)", "err", err)
	s.failure.Store(&err)
	if a := s.m.agent.Load(); a != nil {
		a.Kick()
	}
}

// replaceable reports whether enough other members are live to elect a leader among them. This
// member cannot vote while its device hangs.
func (s *serverRunner) replaceable() bool {
	a := s.m.agent.Load()
	if a == nil {
		return false
	}
	heard := 0
	for _, p := range a.Status().Peers {
		if p.SeenTerm != 0 && p.SeenAgo < silentAfter {
			heard++
		}
	}
	if srv := s.running(); srv != nil {
		heard = max(heard, srv.OtherMembers()) // followers of the original send no heartbeats
	}
	return heard >= quorum.VotesNeeded(s.m.slotCount())
}

// stalledDevices lists the devices that have not answered for stallReport.
func (m *Mount) stalledDevices() (list []mountstate.Device) {
	for _, d := range []*fencedDevice{m.dev.meta, m.dev.data} {
		if since := d.Stalled(); since >= stallReport {
			list = append(list, mountstate.Device{Device: d.Name(), Secs: int(since.Seconds())})
		}
	}
	return list
}
