// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"time"

	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/base/syncs"
)

// patrolTime is how long the patrol waits for an idle drive, before it stands in line for one turn.
const patrolTime = 6 * time.Hour

// patrol does the reading for which no caller waits, with one drive that has no other work. It
// completes what a rebuild has left, and reads cartridges again by their age.
func (s *Server) patrol() {
	for last := time.Now(); syncs.Sleep(s.ctx, watchTime); {
		c, ok := s.nextToPatrol()
		if !ok || s.rebuilds.Load() > 0 {
			last = time.Now()
			continue
		}
		isSpare := time.Since(last) < patrolTime
		if isSpare && !s.library.IsIdle() {
			continue
		}
		start := time.Now()
		// Server.judge logs a failure, and lets the cartridge rest if it lasts.
		_ = s.patrolOne(c, library.Request{Task: "verify", IsSpare: isSpare})
		if !isSpare || time.Since(start) > restTime {
			last = time.Now()
		}
	}
}

// readAt returns when a cartridge was last read from its start. Catalogues of release 0.4 lack
// that, so the last write stands in for it.
func readAt(c catalog.Cartridge) time.Time {
	if c.VerifiedAt.IsZero() {
		return c.WrittenAt
	}
	return c.VerifiedAt
}

// nextToPatrol returns a cartridge whose indexes are missing, or else the one that is due longest.
func (s *Server) nextToPatrol() (best catalog.Cartridge, ok bool) {
	every := s.config.VerifyEvery.Duration
	for _, c := range s.catalog.Cartridges() {
		isOld := every > 0 && c.Objects > 0 && c.Fault == "" && time.Since(readAt(c)) >= every
		isDue := c.LacksFiles || c.IsRebuilt && !c.IsReadBack() || isOld
		switch {
		case !isDue || c.IsUnscanned || c.Fault == givenUp || !s.has(c.Name) || s.available(c.Name) != nil:
		case c.LacksFiles:
			return c, true
		case !ok || readAt(c).Before(readAt(best)):
			best = c
			ok = true
		}
	}
	return best, ok
}

// patrolOne works on a cartridge for one turn.
func (s *Server) patrolOne(c catalog.Cartridge, request library.Request) error {
	if c.LacksFiles {
		_, err := s.fetchSomeFiles(s.ctx, c.Name, request, true)
		return err
	}
	r := reading{Server: s, of: c, after: c.Checked}
	if c.IsRebuilt && !c.IsReadBack() {
		return r.takeTurn(s.ctx, request)
	}
	r.after = c.Reread
	err := r.takeTurn(s.ctx, request)
	s.note(c.Name, func(now *catalog.Cartridge) {
		switch {
		case now.Label != c.Label:
		case r.after < c.Last:
			now.Reread = r.after
		default:
			now.Reread = 0
			now.VerifiedAt = time.Now()
		}
	})
	return err
}
