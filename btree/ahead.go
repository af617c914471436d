// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"sort"

	"scoutfs/block"
	"scoutfs/format"
)

// ReadAhead reads the leaves that cover the first of items, which are in ascending
// order, as one batch, so that later changes need not wait for the device once for each
// leaf. It returns how many items those leaves cover, at least one. It ignores errors:
// the changes return them.
func ReadAhead(c *block.Cache, root *format.BtreeRoot, items []*Item) (n int) {
	if root.Height < 2 {
		return len(items)
	}
	ref := root.Ref
	for level := int(root.Height) - 1; ; level-- {
		b, err := readNode(c, ref, level)
		if err != nil {
			return len(items)
		}
		n := nodeOf(b)
		slot := n.ge(&items[0].Key)
		if slot == 0 {
			b.Release()
			return len(items)
		}
		if level == 1 {
			defer b.Release()
			return readChildren(c, n, items)
		}
		ref = *n.child(slot)
		b.Release()
	}
}

// readChildren reads leaves below a level 1 block for items, the first of which has
// one. It returns how many items they cover.
func readChildren(c *block.Cache, n *node, items []*Item) (done int) {
	var refs [maxBatch]format.BlockRef
	var blocks [maxBatch]*block.Block
	nr := 0
	for nr < maxBatch && done < len(items) {
		slot := n.ge(&items[done].Key)
		if slot == 0 {
			break
		}
		refs[nr] = *n.child(slot)
		nr++
		hi := &n.item(slot).Key
		rest := items[done+1:]
		done += 1 + sort.Search(len(rest), func(i int) bool { return hi.Less(&rest[i].Key) })
	}
	if c.ReadBatch(refs[:nr], Kind, blocks[:nr]) == nil {
		for _, b := range blocks[:nr] {
			b.Release()
		}
	}
	return done
}
