// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"

	"scoutfs/block"
	"scoutfs/format"
)

// loadSparesLocked finds out where the next copy of the super block goes, and whether sup came from
// a copy. It fails if sup is outdated.
func (s *Store) loadSparesLocked(sup *format.Super) error {
	buf := block.AlignedBuf(block.SupersReadSize)
	defer block.FreeBuf(buf)
	state, err := block.ReadSpares(s.o.Meta, buf)
	if err != nil {
		return fmt.Errorf("server: read the spare super blocks: %w", err)
	}
	s.spares = state.Keeper(sup)
	s.torn = state.Torn() != nil
	switch spare, lead := state.Lead(sup); {
	case lead > 1:
		return fmt.Errorf("server: %w", block.Outdated(s.o.Meta.Name(), sup, &spare.Super))
	case lead == 1:
		s.o.OnUnfinished()
	}
	return nil
}

// replaceTornLocked writes a torn super block again. That comes before the blocks of the first
// commit, which may overwrite blocks that the other half of the torn one refers to. Load cannot do
// it, since Options.Check waits until the server is up.
func (s *Store) replaceTornLocked() error {
	if !s.torn {
		return nil
	}
	if err := s.putSuperLocked(new(*s.Written())); err != nil {
		return fmt.Errorf("server: replace the torn super block: %w", err)
	}
	s.torn = false
	s.o.OnTorn()
	return nil
}

// putSuperLocked is block.WriteSuper without its read of the copies.
func (s *Store) putSuperLocked(sup *format.Super) error {
	buf := block.AlignedBuf(block.SpareWriteSize)
	defer block.FreeBuf(buf)
	s.o.OnSuper(sup)
	return s.spares.Write(s.o.Meta, buf, sup)
}
