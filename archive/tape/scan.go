// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"fmt"
	"io"
	"slices"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
)

// scan reads the listing of one cartridge into the catalogue. Its objects count as not read back.
type scan struct {
	*Server
	label   cartridge.Label // zero for a cartridge that is blank or foreign
	listing cartridge.Listing
	last    int // the file of the last TOC
	isDone  bool
}

func (s *scan) run(ctx context.Context, barcode string) error {
	for !s.isDone {
		err := s.library.Use(ctx, library.Request{Cartridge: barcode, Task: "rebuild"}, func(t *library.Turn) error {
			if s.label.ID == "" {
				if err := s.begin(t); err != nil || s.isDone {
					return err
				}
			}
			return s.list(ctx, t)
		})
		if err != nil {
			return err
		}
	}
	switch name := s.label.Name; {
	case name == "":
		return nil
	case s.listing.Damage != nil:
		return fmt.Errorf("cartridge %s: %w", name, s.listing.Damage)
	case s.last < s.catalog.Cartridge(name).Last:
		return fmt.Errorf("cartridge %s: %w", name, cartridge.ErrMismatch)
	}
	return s.catalog.Change(s.label.Name, func(c *catalog.Cartridge) { c.IsUnscanned = false })
}

func (s *scan) result(barcode string, err error) string {
	switch {
	case err != nil:
		return "failed: " + err.Error()
	case s.label.Name == "":
		return "blank or foreign"
	case s.label.Name != barcode:
		return "scanned as " + s.label.Name
	}
	return "scanned"
}

// begin enters the label into the catalogue, under the name that the label itself has.
func (s *scan) begin(t *library.Turn) error {
	if t.Label.ID == "" || t.Label.Pool == scratchPool {
		name := s.Name(t.Barcode())
		if s.catalog.Cartridge(name).Pool != "" {
			return cartridge.ErrForeign
		}
		s.isDone = true
		return s.catalog.Change(name, func(c *catalog.Cartridge) { *c = catalog.Cartridge{} })
	}
	if c := s.catalog.Cartridge(t.Label.Name); c.ID != "" && c.Label != t.Label {
		return cartridge.Local(fmt.Errorf("the catalogue has another cartridge with the name %s: eject this one",
			c.Name))
	}
	s.label = t.Label
	return s.catalog.Update(func(tx *catalog.Tx) {
		s.setBarcode(tx, s.label.Name, t.Barcode())
		c := tx.Cartridge(s.label.Name)
		for _, other := range s.catalog.Cartridges() {
			// The pool has only seemed complete, so the other unknown cartridges may belong to it
			// too.
			if i := slices.Index(other.Spared, s.label.Pool); i >= 0 && c.ID == "" {
				tx.Cartridge(other.Name).Spared = slices.Concat(other.Spared[:i], other.Spared[i+1:])
			}
		}
		c.IsRebuilt = c.IsRebuilt || c.IsReadBack()
		if c.Fault != "" { // the read-back finds the fault again, if it lasts
			c.Fault = ""
			c.Checked = 0
		}
		c.Label = s.label
		c.IsUnscanned = true
		c.LacksFiles = true
		c.Spared = nil
		c.Written = 0
	})
}

// list reads TOCs for one turn.
func (s *scan) list(ctx context.Context, t *library.Turn) error {
	if t.Label != s.label {
		return cartridge.ErrForeign
	}
	for !t.IsOver() {
		toc, err := s.listing.Next(ctx, t.Tape, t.IsRetry)
		if toc != nil {
			s.last = max(s.last, toc.File)
			err = s.catalog.Update(func(tx *catalog.Tx) { s.adopt(tx, toc) })
		}
		if err == io.EOF {
			s.isDone = true
			break
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (s *scan) adopt(tx *catalog.Tx, toc *cartridge.TOC) {
	c := tx.Cartridge(s.label.Name)
	if toc.File > c.Last {
		c.Last = toc.File
		c.WrittenAt = toc.Time
	}
	c.IsFull = c.IsFull || toc.IsFull
	for _, o := range toc.All() {
		c.Written += o.Size
		if old := tx.Get(c.Pool, o.Key); old.Version != o.Version || s.isBetter(c, o, old) {
			tx.Put(catalog.Entry{Object: o, Pool: c.Pool, Cartridge: c.Name})
		}
	}
	for _, name := range toc.Peers {
		if !tx.Has(name) {
			peer := cartridge.Known{Label: cartridge.Label{Name: name, Pool: c.Pool}}
			*tx.Cartridge(name) = catalog.Cartridge{Known: peer, IsUnscanned: true}
		}
	}
}

// isBetter chooses between two places of one version. An object is written again after a failure
// and by a reclaim, so the later place counts. Server.markRead corrects a wrong choice.
func (s *scan) isBetter(c *catalog.Cartridge, o cartridge.Object, old catalog.Entry) bool {
	switch {
	case old.Failures > 0:
		c.Checked = 0
		return true
	case old.IsChecked || old.Cartridge == "":
		return false
	case old.Cartridge == c.Name:
		return o.File > old.File
	}
	return c.WrittenAt.After(s.catalog.Cartridge(old.Cartridge).WrittenAt) && c.Checked < o.File
}
