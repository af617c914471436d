// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"scoutfs/archive/tape/catalog"
)

// givenUp is the fault of a cartridge that may have objects of which the catalogue does not know.
const givenUp = "it was given up"

// Rebuild adds what cartridges have to the catalogue. Without names it reads those at hand that the
// catalogue lacks. It calls report for each, and fails unless the catalogue is then complete.
func (s *Server) Rebuild(ctx context.Context, names []string, report func(name, result string)) error {
	s.rebuilds.Add(1)
	defer s.rebuilds.Add(-1)
	barcodes, err := s.markUnscanned(ctx, names)
	if err != nil {
		return err
	}
	scans := make([]scan, len(barcodes))
	var scanned []string
	for i, err := range s.OnAllDrives(barcodes, func(i int, barcode string) error {
		scans[i].Server = s
		return scans[i].run(ctx, barcode)
	}) {
		report(barcodes[i], scans[i].result(barcodes[i], err))
		if name := scans[i].label.Name; name != "" {
			scanned = append(scanned, name)
		}
	}
	// Only now is it known which dumps were deleted. Each batch has indexes, which would take a
	// seek each, so Server.patrol fetches these later. A single drive will then have another
	// cartridge.
	var failure error
	for _, err := range s.OnAllDrives(scanned, func(_ int, name string) error {
		return s.fetchFiles(ctx, name, s.library.IsManual())
	}) {
		failure = cmp.Or(failure, err)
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
	return failure
}

// markUnscanned records which cartridges a rebuild will read, and returns their barcodes.
func (s *Server) markUnscanned(ctx context.Context, names []string) (barcodes []string, _ error) {
	if err := s.library.Inventory(ctx); err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := s.need(name); err != nil {
			return nil, err
		}
		if barcode := s.barcode(name); !slices.Contains(barcodes, barcode) {
			barcodes = append(barcodes, barcode)
		}
	}
	owners := s.namesByBarcode()
	if len(names) == 0 {
		barcodes = slices.DeleteFunc(slices.Sorted(maps.Keys(s.library.Places())), func(barcode string) bool {
			c, err := s.known(owners[barcode])
			return err == nil || c.Fault == givenUp
		})
	}
	var complete []string
	for _, p := range s.Status().Pools {
		if s.checkComplete(p.Name) == nil {
			complete = append(complete, p.Name)
		}
	}
	return barcodes, s.catalog.Update(func(tx *catalog.Tx) {
		for _, barcode := range barcodes {
			if name := owners[barcode]; name != "" {
				tx.Cartridge(name).IsUnscanned = true
			} else if c := tx.Cartridge(barcode); c.Name == "" {
				c.Name = barcode
				c.IsUnscanned = true
				c.Spared = complete
			}
		}
	})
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
		if !s.has(name) {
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
