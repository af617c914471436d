// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"context"
	"time"

	"scoutfs/alloc"
	"scoutfs/format"
)

// MetadataReserve is the number of free metadata blocks at which metadata becomes low. It follows
// the number of mounts with a delay of about CommitInterval.
func (e *Engine) MetadataReserve() uint64 {
	return alloc.MetaLowMark(int(e.mounts.Load()))
}

// countMounts keeps the count up to date in a mount that is never idle.
func (e *Engine) countMounts() {
	if time.Since(e.mountsCounted) >= e.o.CommitInterval {
		_, _ = e.readVolumeState() // after an error the last count stays
	}
}

// hasRoomForRenames reports whether the transaction lt admits Renaming operations. They may use a
// third of the reserve. The rest is for deletions, and for the merges that free their blocks.
func (e *Engine) hasRoomForRenames(ctx context.Context, lt *format.LogTrees) bool {
	if lt.MetaAvail.Flags&format.AllocFlagLow == 0 {
		return true
	}
	_, _ = e.readVolumeState() // counts the mounts; after an error the last count stays
	st, err := e.o.Service.Statfs(ctx)
	return err == nil && st.FreeMeta > e.MetadataReserve()*2/3
}

// refuses reports whether the open transaction has too little metadata for a kind of operation.
func (s *space) refuses(k Kind) bool {
	return k == Allocating && s.metaLow.Load() || k == Renaming && s.metaLow.Load() && !s.mayRename.Load()
}
