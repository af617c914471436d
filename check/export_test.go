// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"context"

	"scoutfs/block"
)

// RunOnce reads a volume with digests, or exactly. The report is nil if digests do not suffice.
func RunOnce(ctx context.Context, meta, data block.Device, exact bool) (*Report, error) {
	return runOnce(ctx, meta, data, Options{}.withDefaults(), exact)
}

// BlockSet is the set of data blocks that have an owner.
type BlockSet struct{ s blockSet }

// NewBlockSet returns an empty set.
func NewBlockSet(blocks uint64) *BlockSet { return &BlockSet{newBlockSet(blocks)} }

// Add reports whether none of the blocks was in the set.
func (b *BlockSet) Add(start, n uint64) bool { return b.s.add(start, n) }

// Gaps are the runs of blocks that are not in the set.
func (b *BlockSet) Gaps(first, end uint64) (gaps [][2]uint64) {
	b.s.gaps(first, end, func(start, n uint64) { gaps = append(gaps, [2]uint64{start, n}) })
	return gaps
}
