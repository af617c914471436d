// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// SparseFile is a metadata device in a plain file with holes.
type SparseFile = store.SparseFile

const (
	punchPause = time.Minute
	keepFreed  = 256 << 20 / format.LargeSize // see [store.Puncher]
)

// punchLoop gives the freed blocks of a sparse metadata file back. It makes two passes after each
// commit. It makes none before the first, since the last leader may not have flushed its super
// block.
func (s *Server) punchLoop(loaded *format.Super) {
	p := store.Puncher{Store: s.store, File: s.o.SparseMeta, Keep: keepFreed}
	for seen, passes := loaded, 0; ; {
		if !syncs.Sleep(s.ctx, punchPause) {
			return
		}
		if written := s.store.Written(); written != seen {
			seen, passes = written, 2
		}
		if passes == 0 {
			continue
		}
		passes--
		switch err := p.Pass(s.ctx); {
		case errors.Is(err, syscall.EOPNOTSUPP), errors.Is(err, block.ErrShut), s.ctx.Err() != nil:
			return
		case err != nil:
			s.rare.Warn("punch", "the metadata file does not give its freed blocks back: check the file system "+
				"that has it", "err", err)
		}
	}
}
