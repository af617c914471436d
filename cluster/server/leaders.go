// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"fmt"
	"time"

	"scoutfs/base/text"
	"scoutfs/cluster/server/membership"
	"scoutfs/format"
	"scoutfs/quorum"
)

// fenceLeaders makes sure that no earlier leader writes any more.
// See doc/reference/protocol.md#earlier-leaders.
func (s *Server) fenceLeaders(ctx context.Context) error {
	limit := time.NewTimer(fenceWait)
	defer limit.Stop()
	var waited time.Duration
	for {
		began, changed := time.Now(), s.o.Fences.Changed()
		wait, err := s.suspects(func(q quorum.Suspect) bool {
			if s.sparesLeader(q, waited) {
				limit.Reset(fenceWait) // the agent gets its full time
				return false
			}
			return waited >= stopGrace
		})
		if err != nil || !wait {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-limit.C:
			if s.members.o.Stay == nil {
				return fmt.Errorf("server: earlier leaders were not fenced within %s: %w", fenceWait,
					context.DeadlineExceeded)
			}
		case <-changed:
		case <-time.After(suspectPoll):
			s.members.prove()
		}
		// While the device hangs for this host, it may also hang for an earlier leader.
		waited += min(time.Since(began), time.Second)
	}
}

// sparesLeader reports whether an earlier leader gets more time, as a follower with hanging devices
// would. Beyond blameTime it has to show that it lives, by repeating its resignation.
func (s *Server) sparesLeader(q quorum.Suspect, waited time.Duration) bool {
	heard := s.o.ResignedAt(q)
	if heard.IsZero() {
		return false
	}
	lives := time.Since(heard) < blameTime
	return waited < blameTime || lives && waited < s.patience()
}

// suspects makes fence requests for earlier leaders that may still run, and takes back those of
// leaders that stopped meanwhile, unless an agent is at work. A leader gets a request if it is
// overdue or known to be dead. wait is true if any is not answered yet.
func (s *Server) suspects(overdue func(quorum.Suspect) bool) (wait bool, err error) {
	list, greater, err := s.o.Suspects()
	if err != nil {
		return false, fmt.Errorf("server: look for earlier leaders: %w", err)
	}
	if greater {
		return false, fmt.Errorf("server: term %d is over: %w", s.o.Term, quorum.ErrSuperseded)
	}
	alive := make(map[format.Rid]quorum.Suspect)
	for _, q := range list {
		alive[q.Rid] = q
		switch {
		case !overdue(q) && !s.members.proven(q.Rid):
			wait = true
			continue
		case query(s.members, q.Rid, (*membership.Table).Fence).Answer == membership.NoRequest:
			s.o.Counters.live.QuorumFenceLeader.Add(1)
		}
		s.members.event(func(t *membership.Table) []membership.Action { return t.SuspectLeader(q.Rid, q.Addr.Addr()) })
	}
	for _, r := range s.o.Fences.List() {
		_, ok := alive[r.Rid]
		switch {
		case r.Fenced:
		case !ok && (!r.Seen || r.Error): // else an agent may still cut the mount off
			s.members.eventOf(r.Rid, (*membership.Table).LeaderStopped)
		case s.givesUp(r):
			return false, fmt.Errorf("server: earlier leader %s could not be fenced", text.Hex16(r.Rid))
		default:
			wait = true
		}
	}
	return wait, nil
}
