// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"context"
	"errors"
	"fmt"

	"scoutfs/internal/base/text"
	"scoutfs/internal/tape/cartridge"
	"scoutfs/internal/tape/catalog"
	"scoutfs/internal/tape/library"
)

// Reclaim moves all that is still needed from a cartridge to the others of its pool. It then erases
// the cartridge, unless that has a fault.
func (s *Server) Reclaim(ctx context.Context, name string) (isErased bool, _ error) {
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
		err = s.use(ctx, name, "reclaim", func(*library.Turn) error {
			return s.catalog.Change(name, func(c *catalog.Cartridge) { c.IsFull = true })
		})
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
	err = s.useWhenHere(ctx, name, "erase", func(t *library.Turn) error { return s.erase(ctx, t) })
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
		if e.IsLost() {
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
	done := 0
	err := s.useWhenHere(ctx, l.Name, "reclaim", func(t *library.Turn) error {
		for ; done < len(list) && !t.IsOver(); done++ {
			if e := list[done].entry; !e.IsDeleted {
				if err := s.read(ctx, t, e, s.uploads, files[done]); err != nil {
					return err
				}
			}
		}
		return nil
	})
	// If the failure was counted against the object, the move continues. Once the object counts as
	// lost, the loop above leaves it out.
	if err != nil {
		if now, getErr := s.catalog.Get(l.Pool, list[done].entry.Key); getErr != nil || now == list[done].entry {
			return false, err
		}
	}
	return true, s.writerOf(l.Pool).submit(ctx, list[:done]...)
}

// erase is the only code that destroys objects on a cartridge.
func (s *Server) erase(ctx context.Context, t *library.Turn) error {
	c := s.catalog.Cartridge(t.Label.Name)
	inUse := cartridge.Local(errors.New("it has changed meanwhile: run the command again"))
	for range s.catalog.On(c.Pool, c.Name) {
		return inUse
	}
	if c.Objects != 0 || c.Fault != "" || c.IsUnscanned {
		return inUse
	}
	if err := t.FindEnd(ctx, c.Known); err != nil {
		return err
	}
	// After a crash from here on the cartridge is unknown, and label or rebuild takes it back.
	if err := s.catalog.Change(c.Name, func(c *catalog.Cartridge) { *c = catalog.Cartridge{} }); err != nil {
		return err
	}
	if err := t.Relabel(c.Label, c.Name, c.Pool); err != nil {
		return err
	}
	return s.catalog.Change(c.Name, func(fresh *catalog.Cartridge) {
		fresh.Label = t.Label
		fresh.Errors = c.Errors
	})
}
