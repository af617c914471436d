// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/base/syncs"
)

// Eject gives a cartridge to the operator, after its new objects were read back and its resident
// keys are on the disk.
func (s *Server) Eject(ctx context.Context, name string) error {
	if name == "" && !s.library.IsManual() {
		return errors.New("name the cartridge: see 'scoutfs tape ls'")
	}
	c := s.catalog.Cartridge(cmp.Or(name, s.library.Devices()[0].Cartridge))
	var err error
	if c.LacksFiles && !c.IsUnscanned && c.Fault == "" {
		err = s.fetchFiles(ctx, c.Name, true)
	}
	if err == nil && !c.IsReadBack() && !c.IsRebuilt && c.Fault == "" {
		err = s.readBack(ctx, c, c.Checked)
	}
	if err != nil {
		return err
	}
	return s.library.Eject(ctx, s.barcode(name))
}

// Vault ejects the full cartridges of a pool, and calls report for each. With closes it first makes
// those count as full that are partly filled. It waits while the mail slots are full.
func (s *Server) Vault(ctx context.Context, pool string, closes bool, report func(name, result string)) error {
	if err := cmp.Or(checkPool(pool), s.checkComplete(pool)); err != nil {
		return err
	}
	if err := s.library.Inventory(ctx); err != nil {
		return err
	}
	var errs []error
	for _, c := range s.catalog.Cartridges() {
		if c.Pool != pool || c.Last == 0 || !c.IsFull && !closes || !s.has(c.Name) {
			continue
		}
		if err := s.vaultOne(ctx, c, report); err != nil {
			errs = append(errs, err)
		} else {
			report(c.Name, "ejected")
		}
	}
	return errors.Join(errs...)
}

func (s *Server) vaultOne(ctx context.Context, c catalog.Cartridge, report func(name, result string)) error {
	if s.catalog.Cartridge(c.Name).Fault != "" {
		return fmt.Errorf("cartridge %s has failed, and stays: run 'scoutfs tape reclaim %[1]s'", c.Name)
	}
	if !c.IsFull { // during a turn no batch is being written to it
		err := s.use(ctx, c.Name, "close", func(*library.Turn) error {
			return s.catalog.Change(c.Name, func(c *catalog.Cartridge) { c.IsFull = true })
		})
		if err != nil {
			return err
		}
	}
	err := s.Eject(ctx, c.Name)
	if errors.Is(err, library.ErrNoMailSlot) {
		report(c.Name, "waits: empty the mail slots")
	}
	for errors.Is(err, library.ErrNoMailSlot) && syncs.Sleep(ctx, watchTime) {
		err = s.Eject(ctx, c.Name)
	}
	return err
}
