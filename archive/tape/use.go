// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/archive/tape/scsi"
	"scoutfs/base/syncs"
)

// need fails if a cartridge is absent, and then asks the operator for it.
func (s *Server) need(name string) error {
	isHere := s.has(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if isHere {
		delete(s.wanted, name)
		return nil
	}
	if time.Since(s.wanted[name]) > restTime {
		s.log.Warn("a cartridge is wanted: insert it", "cartridge", name)
	}
	s.wanted[name] = time.Now()
	return fmt.Errorf("cartridge %s: %w", name, library.ErrAbsent)
}

// failures are the uses of a cartridge that have failed in a row, for whatever reason.
type failures struct {
	count     int
	last      time.Time
	err       error
	cleanings int // the result of [library.Library.Cleanings] at the last failure
}

// resting returns why a cartridge is not tried for now, or nil. The caller holds s.mu.
func (s *Server) resting(name string) error {
	f := s.failures[name]
	// After these two errors one failure suffices, since Library.Use has tried the other drives.
	isHopeless := scsi.IsIncompatible(f.err) || errors.Is(f.err, library.ErrDirty)
	if (f.count >= 3 || isHopeless) && time.Since(f.last) < restTime && f.cleanings == s.library.Cleanings() {
		return f.err
	}
	return nil
}

// available is like need, and also lets a cartridge rest that keeps failing.
func (s *Server) available(name string) error {
	s.mu.Lock()
	why := s.resting(name)
	s.mu.Unlock()
	if why != nil {
		return fmt.Errorf("%v; it has just failed, and is tried again later: see 'scoutfs tape status'", why)
	}
	return s.need(name)
}

// use calls fn with a cartridge of the catalogue in a drive, and records a fault of the cartridge.
// As with [library.Library.Use], fn may be called again after it has failed.
func (s *Server) use(ctx context.Context, name, task string, fn func(*library.Turn) error) error {
	return s.useAs(ctx, name, library.Request{Task: task}, fn)
}

func (s *Server) useAs(ctx context.Context, name string, r library.Request, fn func(*library.Turn) error) error {
	r.Cartridge = s.barcode(name)
	return s.judge(ctx, name, r.Task, s.library.Use(ctx, r, func(t *library.Turn) error {
		// The barcode does not prove that this is the right tape, but the random ID in the label
		// does.
		if t.Label.ID == "" || t.Label != s.catalog.Cartridge(name).Label {
			return cartridge.ErrForeign
		}
		return fn(t)
	}))
}

// judge records the result of a use, and returns it.
func (s *Server) judge(ctx context.Context, name, task string, err error) error {
	// A cancelled task or an absent cartridge says nothing about the cartridge's health.
	if ctx.Err() != nil || errors.Is(err, library.ErrAbsent) {
		return err
	}
	s.mu.Lock()
	if err == nil {
		delete(s.failures, name)
		s.mu.Unlock()
		return nil
	}
	s.failures[name] = failures{s.failures[name].count + 1, time.Now(), err, s.library.Cleanings()}
	s.mu.Unlock()
	s.log.Error("cannot "+task+": see 'scoutfs tape status'", "err", err)
	if !cartridge.IsFault(err) {
		return err
	}
	return errors.Join(err, s.catalog.Change(name, func(c *catalog.Cartridge) { blame(c, err) }))
}

// noteLogs keeps what a drive has recorded of a cartridge.
func (s *Server) noteLogs(t *cartridge.Tape, logs scsi.Logs) {
	c := s.catalog.Cartridge(t.Label.Name)
	// A drive may count the room from the position of the tape.
	isNewRoom := logs.Room >= 0 && (t.IsAtEnd() || c.Last == 0 && !c.IsUnscanned) &&
		(c.Room == nil || *c.Room != logs.Room)
	hasNewAlert := logs.Alerts&(^c.Alerts|c.OldAlerts) != 0
	if c.ID == "" || c.Label != t.Label || !isNewRoom && !hasNewAlert && logs.Corrected == 0 {
		return
	}
	s.note(c.Name, func(c *catalog.Cartridge) {
		c.Alerts |= logs.Alerts
		c.OldAlerts &^= logs.Alerts
		c.Corrected += logs.Corrected
		if isNewRoom {
			c.Room = &logs.Room
		}
	})
}

// blame records a fault, after which the cartridge is not written. If the tape has more than the
// catalogue knows, the cartridge also needs a scan.
func blame(c *catalog.Cartridge, err error) {
	c.Errors++
	c.Fault = cmp.Or(c.Fault, strings.TrimPrefix(err.Error(), "cartridge "+c.Name+": "))
	c.IsUnscanned = c.IsUnscanned || errors.Is(err, cartridge.ErrAhead)
}

// awaitCartridge waits until the operator has brought a cartridge.
func (s *Server) awaitCartridge(ctx context.Context, name string) error {
	for s.need(name) != nil && syncs.Sleep(ctx, watchTime) {
	}
	return ctx.Err()
}

func (s *Server) known(name string) (catalog.Cartridge, error) {
	c := s.catalog.Cartridge(name)
	if c.ID == "" || c.IsUnscanned {
		return c, fmt.Errorf("the catalogue lacks cartridge %s: see 'scoutfs tape ls', or run 'scoutfs tape rebuild'",
			name)
	}
	return c, nil
}
