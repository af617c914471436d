// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// Value decodes an item's value, which must have exactly T's length.
func Value[T format.Fixed](c *block.Cache, it *btree.Item) (v T, err error) {
	if len(it.Val) != format.Size[T]() {
		return v, &format.CorruptError{Device: c.Device().Name(),
			Reason: fmt.Sprintf("item %v has a value of %d bytes, not %d", it.Key, len(it.Val), format.Size[T]())}
	}
	v, _ = format.Load[T](it.Val)
	return v, nil
}

// Each calls fn for the values of the items of from's zone that are not before from.
func Each[T format.Fixed](c *block.Cache, root *format.BtreeRoot, from format.Key, fn func(*T)) error {
	to := format.KeyMax
	to.Zone = from.Zone
	return btree.Walk(c, root, &from, &to, func(it *btree.Item) error {
		v, err := Value[T](c, it)
		if err == nil {
			fn(&v)
		}
		return err
	})
}
