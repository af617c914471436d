// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/catalog"
	"scoutfs/internal/tape/library"
)

// givenUp is the fault of a cartridge that may have objects of which the catalogue does not know.
const givenUp = "it was given up"

// Rebuild adds what cartridges have to the catalogue. Without names it reads those at hand that the
// catalogue lacks. It calls report for each, and fails unless the catalogue is then complete.
func (s *Server) Rebuild(ctx context.Context, names []string, report func(name, result string)) error {
	s.library.Refresh(ctx)
	for _, name := range names {
		if err := s.need(name); err != nil {
			return err
		}
	}
	if len(names) == 0 {
		names = slices.DeleteFunc(slices.Sorted(maps.Keys(s.library.Places())), func(name string) bool {
			_, err := s.known(name)
			return err == nil || s.catalog.Cartridge(name).Fault == givenUp
		})
	}
	err := s.catalog.Update(func(tx *catalog.Tx) {
		for _, name := range names {
			tx.Cartridge(name).Name = name
			tx.Cartridge(name).IsUnscanned = true
		}
	})
	if err != nil {
		return err
	}
	results := make([]chan string, len(names))
	for i, name := range names { // the scans use all drives at once
		results[i] = make(chan string, 1)
		go func() { results[i] <- s.rebuildOne(ctx, name) }()
	}
	for i, name := range names {
		report(name, <-results[i])
	}
	var missing []string
	for _, c := range s.catalog.Cartridges() {
		if c.IsUnscanned {
			missing = append(missing, c.Name)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the catalogue still lacks %s: insert them and run the command again, or name them with "+
			"--give-up", strings.Join(missing, " "))
	}
	if len(s.catalog.Cartridges()) == 0 {
		return errors.New("no cartridge with a label of ScoutFS was found: see 'scoutfs tape status'")
	}
	return nil
}

func (s *Server) rebuildOne(ctx context.Context, name string) (result string) {
	err := s.library.Use(ctx, library.Request{Cartridge: name, Task: "rebuild"}, func(t *library.Turn) error {
		switch c := s.catalog.Cartridge(name); {
		case c.Pool == "" && (t.Label.ID == "" || t.Label.Pool == scratchPool):
			result = "blank or foreign"
			return s.catalog.Change(name, func(c *catalog.Cartridge) { *c = catalog.Cartridge{} })
		case t.Label.Name != name || t.Label.Pool == scratchPool || c.ID != "" && c.Label != t.Label:
			return cartridge.ErrForeign
		}
		result = "scanned"
		return s.scan(ctx, t)
	})
	if err != nil {
		return "failed: " + err.Error()
	}
	return result
}

// scan reads a whole cartridge into the catalogue, and then its resident keys to the disk.
func (s *Server) scan(ctx context.Context, t *library.Turn) error {
	name := t.Label.Name
	err := s.catalog.Change(name, func(c *catalog.Cartridge) {
		c.Label = t.Label
		c.Written = 0
		c.Fault = ""
	})
	var gap error // a TOC is missing
	last := 0
	for err == nil {
		var b cartridge.Batch
		if b, err = t.NextBatch(ctx, last); err == nil {
			if b.Previous > last {
				gap = cartridge.ErrDamaged
			}
			last = b.File
			err = s.catalog.Update(func(tx *catalog.Tx) { adopt(tx, t.Label, b) })
		}
	}
	if cartridge.IsFault(err) {
		gap = err
	} else if err != io.EOF {
		return err
	} else if last < s.catalog.Cartridge(name).Last {
		gap = cartridge.ErrMismatch
	}
	for e, err := range s.catalog.On(t.Label.Pool, name) {
		if err == nil && e.Exists() && isResident(e.Key) && s.onDisk(e) == "" {
			err = s.fetch(ctx, t, e)
		}
		if err != nil && !cartridge.IsFault(err) {
			return err
		}
	}
	if gap != nil {
		return gap
	}
	return s.catalog.Change(name, func(c *catalog.Cartridge) { c.IsUnscanned = false })
}

// adopt adds a batch to the catalogue. Of two places of one version, a readable one counts.
func adopt(tx *catalog.Tx, l cartridge.Label, b cartridge.Batch) {
	c := tx.Cartridge(l.Name)
	c.Last = max(c.Last, b.File)
	c.Checked = max(c.Checked, b.File)
	c.IsFull = c.IsFull || b.IsFull
	for _, o := range b.Objects {
		c.Written += o.Size
		e := catalog.Entry{Object: o, Pool: l.Pool, Cartridge: l.Name, IsChecked: true}
		if !b.IsIntact(o) {
			e.Failures = 1
			blame(c, cartridge.ErrDamaged)
		}
		if e.Failures == 0 || tx.Get(l.Pool, o.Key).Version != o.Version {
			tx.Put(e)
		}
	}
	for _, name := range b.Peers {
		if !tx.Has(name) {
			peer := cartridge.Known{Label: cartridge.Label{Name: name, Pool: l.Pool}}
			*tx.Cartridge(name) = catalog.Cartridge{Known: peer, IsUnscanned: true}
		}
	}
}

// GiveUp lets a pool go on without what cannot be read from a cartridge. If the cartridge is
// absent, all its objects count as lost. Rebuild with its name undoes that.
func (s *Server) GiveUp(name string) error {
	c := s.catalog.Cartridge(name)
	if c.Name == "" {
		return fmt.Errorf("the catalogue has no cartridge %s: see 'scoutfs tape ls'", name)
	}
	var lost []catalog.Entry
	for e, err := range s.catalog.On(c.Pool, name) {
		if err != nil {
			return err
		}
		if !s.library.Has(name) {
			lost = append(lost, e)
		}
	}
	return s.catalog.Update(func(tx *catalog.Tx) {
		for _, e := range lost {
			if e.IsDeleted || s.canRewrite(e) { // the backlog writes it again
				e.Cartridge = ""
			} else {
				e.Failures = catalog.MaxFailures
			}
			tx.Put(e)
		}
		tx.Cartridge(name).IsUnscanned = false
		tx.Cartridge(name).Fault = givenUp
	})
}
