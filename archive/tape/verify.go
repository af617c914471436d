// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
)

// maxUnread is how long a read-back waits for the cartridge to be loaded for another reason.
const maxUnread = 24 * time.Hour

// isReadBackDue lets a read-back wait until the writing has paused, since it winds the tape away
// from its end. A cartridge that a rebuild has listed is left to Server.patrol.
func (s *Server) isReadBackDue(c catalog.Cartridge) bool {
	if c.IsReadBack() || c.IsRebuilt {
		return false
	}
	isLoaded := strings.HasPrefix(s.library.Places()[s.barcode(c.Name)], "drive")
	return !c.IsWritable() ||
		time.Since(c.WrittenAt).Abs() >= restTime && (isLoaded || time.Since(c.UnreadSince).Abs() >= maxUnread)
}

// startReadBack starts a task that reads the batches of a cartridge that were not read back yet.
func (s *Server) startReadBack(c catalog.Cartridge) {
	if c.IsReadBack() || c.IsUnscanned || c.Fault == givenUp || s.available(c.Name) != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// Further tasks would only stand in line before the recalls. The callers ask again.
	if s.checking[c.Name] || len(s.checking) > len(s.config.Drives) {
		return
	}
	s.checking[c.Name] = true
	s.tasks.Go(func() {
		_ = s.readBack(s.ctx, c, c.Checked) // the error is logged, and Server.watch tries again
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.checking, c.Name)
	})
}

// reading compares the batches of a cartridge with their checksums.
type reading struct {
	*Server
	of     catalog.Cartridge
	after  int // the last TOC that was read
	damage error
}

// readBack reads the batches after a TOC, in as many turns as it takes.
func (s *Server) readBack(ctx context.Context, c catalog.Cartridge, after int) error {
	r := reading{Server: s, of: c, after: after}
	for isDone := false; !isDone; isDone = r.after >= c.Last {
		if err := r.takeTurn(ctx, library.Request{Task: "read back"}); err != nil {
			return err
		}
	}
	return r.damage
}

func (r *reading) takeTurn(ctx context.Context, request library.Request) error {
	c := r.of
	return r.useAs(ctx, c.Name, request, func(t *library.Turn) error {
		if t.Label != c.Label {
			return cartridge.Local(errors.New("it was erased meanwhile"))
		}
		for r.after < c.Last && !t.IsOver() {
			b, err := t.NextBatch(ctx, r.after, t.IsRetry)
			if err == io.EOF || cartridge.IsFault(err) {
				// No further TOC is readable. This empty one finishes the loop, and counts as
				// damage. The remaining objects stay unchecked.
				b.TOC = &cartridge.TOC{File: c.Last, Previous: c.Last}
			} else if err != nil {
				return err
			}
			// If this TOC follows a later one than the last that was read, a TOC was missed.
			isDamaged := b.Previous > r.after || !b.AreIntact(b.Objects)
			if isDamaged && !t.IsRetry { // nothing is recorded on the word of one drive
				return cartridge.ErrDamaged
			}
			if err := r.catalog.Update(func(tx *catalog.Tx) { r.record(tx, b, isDamaged) }); err != nil {
				return err
			}
			r.after = b.File
		}
		return nil
	})
}

// record notes what the reading of a batch has found.
func (r *reading) record(tx *catalog.Tx, b cartridge.Batch, isDamaged bool) {
	c := tx.Cartridge(r.of.Name)
	for _, o := range b.Objects {
		failed := uint8(0)
		if !b.IsIntact(o) {
			failed = catalog.MaxFailures
		}
		r.markRead(tx, catalog.Entry{Object: o, Pool: c.Pool, Cartridge: c.Name, IsChecked: true}, failed)
		r.bytesRead.Add(o.Size)
	}
	if c.Checked == 0 {
		c.VerifiedAt = time.Now()
	}
	c.Checked = max(c.Checked, min(b.File, c.Last))
	if isDamaged {
		blame(c, cartridge.ErrDamaged)
		r.damage = fmt.Errorf("cartridge %s: %w: run 'scoutfs tape reclaim %[1]s'", c.Name, cartridge.ErrDamaged)
		r.log.Error("a cartridge is damaged: run 'scoutfs tape reclaim'", "cartridge", c.Name, "after_file", r.after)
	}
}

// checkBatch reads a batch back that is not in the catalogue.
func checkBatch(ctx context.Context, t *library.Turn, toc *cartridge.TOC) (err error) {
	b := cartridge.Batch{TOC: &cartridge.TOC{File: toc.Previous}}
	// Batches that were never acknowledged may lie between the previous TOC and this batch.
	for b.File < toc.File {
		if b, err = t.NextBatch(ctx, b.File, true); err == io.EOF {
			return cartridge.ErrDamaged
		} else if err != nil {
			return err
		}
	}
	if b.File != toc.File || !b.AreIntact(toc.Objects) {
		return cartridge.ErrDamaged
	}
	return nil
}

// Verify reads a whole cartridge. If all is well, the cartridge no longer counts as faulty.
func (s *Server) Verify(ctx context.Context, name string) error {
	unlock, err := s.lock(ctx, "verify "+name) // a second verify would take a new alert for an old one
	if err != nil {
		return err
	}
	defer unlock()
	c, err := s.known(name)
	if err == nil { // the drive raises the alerts again that still hold
		err = s.catalog.Change(name, func(c *catalog.Cartridge) {
			c.OldAlerts = c.Alerts
			c.IsReadOnly = false
		})
	}
	if err == nil {
		err = s.readBack(ctx, c, 0)
	}
	if err != nil {
		return err
	}
	return s.catalog.Change(name, func(now *catalog.Cartridge) {
		now.Alerts &^= now.OldAlerts & c.Alerts // only a whole reading refutes an alert
		now.VerifiedAt = time.Now()
		now.Reread = 0
		if now.Errors == c.Errors && now.Fault != givenUp {
			now.Fault = ""
		}
	})
}
