// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package alloc

import (
	"scoutfs/btree"
	"scoutfs/format"
)

// SetLow sets or clears the LOW flag of the avail list.
//
// Deprecated: Only the server sets the flag, in the lists that it lends to a mount.
func (p *Pair) SetLow(low bool) {
	p.avail.Flags &^= format.AllocFlagLow
	if low {
		p.avail.Flags |= format.AllocFlagLow
	}
}

// Unfree reverts a Free of this transaction. Unlike [Data.Unalloc] it changes a tree and
// can fail.
//
// Deprecated: Call [Data.Free] only when the blocks are certain to be freed.
func (d *Data) Unfree(t *btree.Tx, start format.Blkno, n uint64) error {
	return RemoveExtent(t, &d.freed, start, n)
}

// WalkExtents calls fn for each free extent in ascending order of position. It
// returns fn's error at once. fn must not change the tree.
//
// Deprecated: Use [btree.Walk] and [format.Key.FreeExtent].
func WalkExtents(t *btree.Tx, root *format.AllocRoot, fn func(start format.Blkno, n uint64) error) error {
	from, to := format.Key{Zone: format.ZoneFreeBlkno}, format.Key{Zone: format.ZoneFreeOrder}
	return btree.Walk(t.Cache, &root.Root, &from, &to, func(it *btree.Item) error {
		if it.Key.Zone != format.ZoneFreeBlkno {
			return nil
		}
		x, err := parseExtent(&it.Key)
		if err != nil {
			return corrupt(t.Cache, x.start, "%v", err)
		}
		return fn(x.start, x.n)
	})
}
