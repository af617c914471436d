// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/catalog"
	"scoutfs/internal/tape/library"
)

// startReadBack starts a task that reads the batches of a cartridge that were not read back yet.
func (s *Server) startReadBack(c catalog.Cartridge) {
	if c.IsReadBack() || c.Fault == givenUp || s.available(c.Name) != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.checking[c.Name] {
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

// readBack compares the batches after a TOC with their checksums, in as many turns as it takes.
func (s *Server) readBack(ctx context.Context, c catalog.Cartridge, after int) error {
	var damage error
	for isDone := false; !isDone; isDone = after >= c.Last {
		err := s.use(ctx, c.Name, "read back", func(t *library.Turn) error {
			if t.Label != c.Label {
				return cartridge.Local(errors.New("it was erased meanwhile"))
			}
			for after < c.Last && !t.IsOver() {
				b, err := t.NextBatch(ctx, after)
				if err == io.EOF || cartridge.IsFault(err) { // the objects of the rest stay unchecked
					// No further TOC is readable. This empty one finishes the loop, and makes
					// recordBatch report the damage. The remaining objects stay unchecked.
					b.TOC = &cartridge.TOC{File: c.Last, Previous: c.Last}
				} else if err != nil {
					return err
				}
				if err := s.recordBatch(c.Label, b, after); err == cartridge.ErrDamaged {
					damage = fmt.Errorf("cartridge %s: %w: run 'scoutfs tape reclaim %[1]s'", c.Name, err)
				} else if err != nil {
					return err
				}
				after = b.File
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return damage
}

// recordBatch records what a read-back has found, and has failed objects read a second time.
func (s *Server) recordBatch(l cartridge.Label, b cartridge.Batch, after int) (damage error) {
	var failed []catalog.Entry
	err := s.catalog.Update(func(tx *catalog.Tx) {
		for _, o := range b.Objects {
			e := catalog.Entry{Object: o, Pool: l.Pool, Cartridge: l.Name, IsChecked: true}
			if s.markRead(tx, e, b.IsIntact(o)) && !b.IsIntact(o) {
				failed = append(failed, e)
			}
			s.bytesRead.Add(o.Size)
		}
		c := tx.Cartridge(l.Name)
		c.Checked = max(c.Checked, min(b.File, c.Last))
		// If this TOC follows a later one than the last that was read, the scan has missed a TOC.
		lacksTOC := b.Previous > after
		if lacksTOC || !b.AreIntact(b.Objects) {
			damage = cartridge.ErrDamaged
			blame(c, damage)
			s.log.Error("a cartridge is damaged: run 'scoutfs tape reclaim'", "cartridge", l.Name, "after_file", after)
		}
	})
	for _, e := range failed {
		_ = s.recall(e) // a release or a recall asks again
	}
	return cmp.Or(err, damage)
}

// checkBatch reads a batch back that is not in the catalogue.
func checkBatch(ctx context.Context, t *library.Turn, toc *cartridge.TOC) (err error) {
	b := cartridge.Batch{TOC: &cartridge.TOC{File: toc.Previous}}
	// Batches that were never acknowledged may lie between the previous TOC and this batch.
	for b.File < toc.File {
		if b, err = t.NextBatch(ctx, b.File); err == io.EOF {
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
	c, err := s.known(name)
	if err == nil {
		err = s.readBack(ctx, c, 0)
	}
	if err != nil {
		return err
	}
	return s.catalog.Change(name, func(now *catalog.Cartridge) {
		if now.Errors == c.Errors && now.Fault != givenUp {
			now.Fault = ""
		}
	})
}

// Eject gives a cartridge to the operator, after it was read back.
func (s *Server) Eject(ctx context.Context, name string) error {
	if name == "" && !s.library.IsManual() {
		return errors.New("name the cartridge: see 'scoutfs tape ls'")
	}
	c := s.catalog.Cartridge(cmp.Or(name, s.library.Devices()[0].Cartridge))
	if !c.IsReadBack() && c.Fault == "" {
		if err := s.readBack(ctx, c, c.Checked); err != nil {
			return err
		}
	}
	return s.library.Eject(ctx, name)
}
