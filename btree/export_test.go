// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import "scoutfs/format"

// HashKey is the leaf hash.
func HashKey(key *format.Key) uint32 { return hashKey(key) }

// NewParent makes a block of a level from children and their greatest keys.
func (t *Tx) NewParent(level int, keys []format.Key, refs []format.BlockRef) (format.BlockRef, error) {
	var children []part
	for i := range keys {
		children = append(children, part{span{hi: keys[i]}, refs[i]})
	}
	return t.newPart(level, children)
}

// Spare returns the blocks that the transaction holds for later.
func (t *Tx) Spare() []format.Blkno { return t.spare }
