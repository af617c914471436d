// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package alloc

import (
	"scoutfs/btree"
	"scoutfs/format"
)

// WalkExtents calls fn for each free extent in ascending order of position. It
// returns fn's error at once. fn must not change the tree.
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
