// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
)

var (
	poolName      = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,63}$`)
	cartridgeName = regexp.MustCompile(`^[A-Z0-9]{1,32}$`)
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

// labelUnused labels a cartridge that is blank, or has only what Test has written. With erases it
// also takes one of other software.
func (s *Server) labelUnused(t *library.Turn, l cartridge.Label, erases bool) error {
	if t.Label == l { // an earlier attempt has only failed to read it back
		return nil
	}
	isPartitioned, err := t.IsPartitioned()
	if err != nil {
		return err
	}
	const advice = "use a blank one, or destroy its data with 'scoutfs tape label --erase'"
	switch isUnused := t.IsBlank || t.Label.Pool == scratchPool; {
	case !cartridgeName.MatchString(l.Name) || library.IsCleaning(l.Name):
		err = errors.New("a name has up to 32 capital letters and digits, and no CLN in front")
	case s.catalog.Cartridge(s.Name(l.Name)).Pool != "":
		err = errors.New("the catalogue has that name already: see 'scoutfs tape ls'")
	case !isUnused && t.Label.ID != "":
		err = fmt.Errorf("it has the label %s of pool %s: add it with 'scoutfs tape rebuild'", t.Label.Name,
			t.Label.Pool)
	case !isUnused && t.IsOurs:
		err = errors.New("it has a label of ScoutFS that is damaged or from a later release: use another cartridge")
	case !isUnused && !erases:
		err = errors.New("it has data of other software: " + advice)
	case isPartitioned && !erases:
		err = errors.New("it has partitions, as from LTFS: " + advice)
	default:
		return t.Relabel(l, erases)
	}
	return cartridge.Local(err)
}

// Label gives a blank cartridge to a pool.
func (s *Server) Label(ctx context.Context, pool, name string) error {
	return s.label(ctx, pool, name, false)
}

// Erase is like Label, but also takes a cartridge of other software, or one that the catalogue
// knows to have no objects.
func (s *Server) Erase(ctx context.Context, pool, name string) error {
	if err := checkPool(pool); err != nil {
		return err
	}
	c := s.catalog.Cartridge(s.Name(name))
	if c.Pool == "" {
		return s.label(ctx, pool, name, true)
	}
	// The cartridge may still have notes of deletions, which a reclaim moves.
	isErased, err := s.recycle(ctx, c.Name, pool)
	if err == nil && !isErased {
		return fmt.Errorf("cartridge %s has failed, and is not erased: eject it, or run 'scoutfs tape verify'", c.Name)
	}
	return err
}

func (s *Server) label(ctx context.Context, pool, name string, erases bool) error {
	if err := checkPool(pool); err != nil {
		return err
	}
	defer s.writerOf(pool).wake()
	l := cartridge.NewLabel(name, pool)
	return s.library.Use(ctx, s.request(name, "label"), func(t *library.Turn) error {
		if err := s.labelUnused(t, l, erases); err != nil {
			return err
		}
		return s.catalog.Update(func(tx *catalog.Tx) {
			*tx.Cartridge(name) = catalog.Cartridge{Known: cartridge.Known{Label: l}}
			s.setBarcode(tx, name, t.Barcode())
		})
	})
}
