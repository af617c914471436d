// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package freeextents lets tests look into a tree of free extents.
package freeextents

import (
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// Walk calls fn for each free extent in ascending order of position, until fn returns an error.
func Walk(c *block.Cache, root *format.AllocRoot, fn func(start format.Blkno, n uint64) error) error {
	from, to := format.Key{Zone: format.ZoneFreeBlkno}, (&format.Key{Zone: format.ZoneFreeBlkno + 1}).Dec()
	return btree.Walk(c, &root.Root, &from, &to, func(it *btree.Item) error { return fn(it.Key.FreeExtent()) })
}
