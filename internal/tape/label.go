// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"scoutfs/internal/base/syncs"
	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/catalog"
	"scoutfs/internal/tape/library"
)

var (
	poolName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$`)
	barcode  = regexp.MustCompile(`^[A-Z0-9]{1,32}$`)
)

func checkPool(pool string) error {
	if !poolName.MatchString(pool) {
		return fmt.Errorf("%.80q is no name of a pool: use up to 64 letters, digits, dots, - and _", pool)
	}
	return nil
}

// scratchPool is in the label of a cartridge that Test has used. No destination can have that name.
const scratchPool = "(scratch)"

// request asks for a cartridge by its barcode, or for the one in a single drive whatever its label.
func (s *Server) request(name, task string) library.Request {
	if s.library.IsManual() {
		name = ""
	}
	return library.Request{Cartridge: name, Task: task}
}

// labelUnused labels a cartridge that is blank, or has only what Test has written.
func (s *Server) labelUnused(t *library.Turn, name, pool string) error {
	switch c := s.catalog.Cartridge(name); {
	case !barcode.MatchString(name) || library.IsCleaning(name):
		return cartridge.Local(errors.New("a name has up to 32 capital letters and digits, and no CLN in front"))
	case c.Name != "":
		return cartridge.Local(errors.New("the catalogue has that name already: see 'scoutfs tape ls'"))
	case t.IsBlank || t.Label.Pool == scratchPool:
		return t.Relabel(t.Label, name, pool)
	case t.Label.ID != "":
		return cartridge.Local(fmt.Errorf("it has the label %s of pool %s: add it with 'scoutfs tape rebuild'",
			t.Label.Name, t.Label.Pool))
	}
	return cartridge.Local(errors.New("it has data of other software: use a blank one, or erase it with 'mt erase'"))
}

// Label gives a blank cartridge to a pool.
func (s *Server) Label(ctx context.Context, pool, name string) error {
	if err := checkPool(pool); err != nil {
		return err
	}
	defer syncs.Wake(s.writerOf(pool).wake)
	return s.library.Use(ctx, s.request(name, "label"), func(t *library.Turn) error {
		if err := s.labelUnused(t, name, pool); err != nil {
			return err
		}
		return s.catalog.Change(name, func(c *catalog.Cartridge) { c.Label = t.Label })
	})
}
