// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/spare"
)

// loadSparesLocked finds out where the next copy of the super block goes. If sup came from a copy
// because the super block is torn, it writes the super block again: the next commit reuses blocks
// that the other half of the torn one may refer to.
func (s *Store) loadSparesLocked(sup *format.Super) error {
	buf := block.AlignedBuf(spare.ReadSize)
	defer block.FreeBuf(buf)
	state, err := spare.Read(s.o.Meta, buf)
	if err != nil {
		return fmt.Errorf("server: read the spare super blocks: %w", err)
	}
	s.spares = state.Keeper(sup)
	if _, err := format.VerifySuper(state.Primary, ""); err == nil {
		return nil
	}
	if err := s.check(); err != nil {
		return err
	}
	if err := s.putSuperLocked(new(*sup)); err != nil {
		return fmt.Errorf("server: replace the torn super block: %w", err)
	}
	s.o.OnTorn()
	return nil
}

// putSuperLocked is block.WriteSuper without its read of the copies.
func (s *Store) putSuperLocked(sup *format.Super) error {
	buf := block.AlignedBuf(spare.WriteSize)
	defer block.FreeBuf(buf)
	return s.spares.Write(s.o.Meta, buf, sup)
}
