// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/archive/tape/scsi"
	"scoutfs/base/text"
)

// Reclaim moves all that is still needed from a cartridge to the others of its pool. It then erases
// the cartridge, unless that has a fault.
func (s *Server) Reclaim(ctx context.Context, name string) (isErased bool, _ error) {
	return s.recycle(ctx, name, "")
}

// recycle is Reclaim if pool is empty. Otherwise it refuses a cartridge that has objects, and
// gives the erased one to that pool.
func (s *Server) recycle(ctx context.Context, name, pool string) (isErased bool, _ error) {
	unlock, err := s.lock(ctx, name)
	if err != nil {
		return false, err
	}
	defer unlock()
	c, err := s.known(name)
	if err == nil {
		err = s.checkComplete(c.Pool)
	}
	// Marking the cartridge as full stops the writer. That is done in a turn, so that no batch is
	// being written to it.
	if err == nil {
		var inUse error
		err = s.use(ctx, name, "reclaim", func(*library.Turn) error {
			if n := s.catalog.Cartridge(name).Objects; n > 0 && pool != "" {
				inUse = fmt.Errorf("cartridge %s has %s of pool %s, and is not erased: run 'scoutfs tape reclaim'",
					name, text.Counted(int(n), "object", "objects"), c.Pool)
				return nil
			}
			return s.catalog.Change(name, func(c *catalog.Cartridge) { c.IsFull = true })
		})
		err = cmp.Or(err, inUse)
	}
	for hasMore := true; hasMore && err == nil; {
		hasMore, err = s.moveSome(ctx, c.Label)
	}
	switch c = s.catalog.Cartridge(name); {
	case err != nil:
		return false, err
	case c.Objects > 0:
		return false, fmt.Errorf("cartridge %s keeps %s: run 'scoutfs archive verify' to replace their copies", name,
			text.Counted(int(c.Objects), "unreadable object", "unreadable objects"))
	case c.Fault != "":
		return false, nil
	}
	// A deleted object may have been replaced by one that was not read back yet.
	for _, other := range s.catalog.Cartridges() {
		if other.Pool == c.Pool && other.Name != name && !other.IsReadBack() && other.Fault != givenUp {
			if err := s.readBack(ctx, other, other.Checked); err != nil {
				return false, err
			}
		}
	}
	err = s.erase(ctx, c, pool)
	return err == nil, err
}

// moveSome moves as many objects as half the room for uploads takes.
func (s *Server) moveSome(ctx context.Context, l cartridge.Label) (hasMore bool, _ error) {
	var list []*write
	var files []*spooled
	size := int64(0)
	for e, err := range s.catalog.On(l.Pool, l.Name) {
		if err != nil {
			return false, err
		}
		if s.isLost(e) {
			continue
		}
		size += e.Size
		if len(list) > 0 && size > s.uploads.limit/2 || len(list) == batchObjects {
			break
		}
		f := s.uploads.add()
		defer s.uploads.remove(f)
		if err := s.awaitRoom(ctx, f, e.Size); err != nil {
			return false, err
		}
		files = append(files, f)
		list = append(list, &write{entry: e, path: f.path})
	}
	if len(list) == 0 {
		return false, nil
	}
	if err := s.awaitCartridge(ctx, l.Name); err != nil {
		return false, err
	}
	done := 0
	var unreadable error
	err := s.use(ctx, l.Name, "reclaim", func(t *library.Turn) error {
		for ; done < len(list) && !t.IsOver(); done++ {
			if e := list[done].entry; !e.IsDeleted {
				if err := s.read(ctx, t, e, s.uploads, files[done]); err != nil {
					unreadable = err
					return err
				}
			}
		}
		return nil
	})
	// If the failure was counted against the object, the move continues. Once the object counts as
	// lost, the loop above leaves it out.
	if cartridge.IsFault(unreadable) && errors.Is(err, unreadable) {
		err = s.catalog.Update(func(tx *catalog.Tx) {
			if e := tx.Get(l.Pool, list[done].entry.Key); e.Cartridge == l.Name && e.IsUnreadable() {
				e.IsLost = true
				tx.Put(e)
			}
		})
	}
	if err != nil {
		return false, err
	}
	return true, s.writerOf(l.Pool).submit(ctx, list[:done]...)
}

// erase is the only code that destroys objects on a cartridge. With a pool it also removes any
// partitions.
func (s *Server) erase(ctx context.Context, c catalog.Cartridge, pool string) error {
	if err := s.awaitCartridge(ctx, c.Name); err != nil {
		return err
	}
	fresh := catalog.Cartridge{Barcode: c.Barcode, Errors: c.Errors, Alerts: c.Alerts, Corrected: c.Corrected}
	fresh.Label = cartridge.NewLabel(c.Name, cmp.Or(pool, c.Pool))
	set := func(to catalog.Cartridge) error {
		return s.catalog.Change(c.Name, func(c *catalog.Cartridge) { *c = to })
	}
	hasBegun := false
	r := library.Request{Cartridge: s.barcode(c.Name), Task: "erase"}
	return s.judge(ctx, c.Name, r.Task, s.library.Use(ctx, r, func(t *library.Turn) error {
		switch {
		case t.Label == fresh.Label: // an earlier attempt has only failed to read it back
			return set(fresh)
		case !hasBegun:
			if err := s.checkEmpty(ctx, t, c.Name); err != nil {
				return err
			}
		case t.Label != c.Label && !t.IsBlank:
			return cartridge.ErrForeign
		}
		// After a crash from here on the cartridge is unknown, and label or rebuild takes it back.
		hasBegun = true
		if err := set(catalog.Cartridge{}); err != nil {
			return err
		}
		err := t.Relabel(fresh.Label, pool != "")
		if err == nil {
			return set(fresh)
		} else if t.Label == c.Label && scsi.HasKey(err, scsi.DataProtect) { // nothing was written
			return errors.Join(err, set(c))
		}
		return err
	}))
}

// checkEmpty fails unless a cartridge has no entry, and ends as the catalogue says.
func (s *Server) checkEmpty(ctx context.Context, t *library.Turn, name string) error {
	c := s.catalog.Cartridge(name)
	inUse := cartridge.Local(errors.New("it has changed meanwhile: run the command again"))
	for range s.catalog.On(c.Pool, c.Name) {
		return inUse
	}
	if c.Objects != 0 || c.Fault != "" || c.IsUnscanned {
		return inUse
	}
	if err := t.FindEnd(ctx, c.Known); err != cartridge.ErrOpenEnd {
		return err
	}
	return nil
}
