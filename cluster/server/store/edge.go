// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/format"
)

// takeLocked is [alloc.TakeExtent] for both trees of free metadata extents. It takes the edges of
// the device only if no other block is free.
func (s *Store) takeLocked(t *btree.Tx, want uint64) (start format.Blkno, n uint64, err error) {
	first := format.Key{Zone: format.ZoneFreeOrder}
	last := format.KeyMax
	last.Zone = format.ZoneFreeOrder
	for _, root := range [2]*format.AllocRoot{s.metaAvailLocked(), s.metaFreedLocked()} {
		err := btree.Walk(s.cache, &root.Root, &first, &last, func(it *btree.Item) error {
			start, n = s.innerLocked(&it.Key)
			if n > 0 {
				return errFound
			}
			return nil
		})
		if errors.Is(err, errFound) {
			n = min(n, want)
			return start, n, alloc.RemoveExtent(t, root, start, n)
		}
		if err != nil {
			return 0, 0, err
		}
	}
	if root := s.metaAvailLocked(); root.TotalLen > 0 {
		return alloc.TakeExtent(t, root, want)
	}
	return alloc.TakeExtent(t, s.metaFreedLocked(), want)
}

// innerLocked returns the free extent of a key without the edges of the device.
func (s *Store) innerLocked(key *format.Key) (format.Blkno, uint64) {
	start, n := key.FreeExtent()
	return format.InnerMeta(start, n, s.super.TotalMetaBlocks)
}
