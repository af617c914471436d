// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"math/bits"

	"scoutfs/format"
)

// Commits, merges and splits put many items into a block in the order of their keys. They append
// them all first, and then build the AVL tree once, which needs no search and no rotation.

// slots has room for all items of a block.
type slots [format.LargeSize / format.BtreeItemSize]uint16

// rebuildShare is about how many items a rebuild links in the time of one insertion.
const rebuildShare = 8

// link adds the last count items of the array to the AVL tree. Their keys must ascend.
func (n *node) link(count int) {
	if count*rebuildShare >= n.nr() {
		n.relink(count)
		return
	}
	for i := n.nr() - count; i < n.nr(); i++ {
		n.avlInsert(slotOf(i))
	}
}

// relink is link by a rebuild.
func (n *node) relink(count int) {
	var room slots
	old := len(n.inOrder(room[:0], n.hdr().ItemRoot))
	for first := old; count > 0; { // merges from the end, so that it overwrites no old slot
		slot := slotOf(first + count - 1)
		if old > 0 && n.item(slot).Key.Less(&n.item(room[old-1]).Key) {
			slot = room[old-1]
			old--
		} else {
			count--
		}
		room[old+count] = slot
	}
	n.hdr().ItemRoot = n.build(room[:n.nr()], 0)
}

// inOrder appends the slots of a subtree in the order of their keys.
func (n *node) inOrder(order []uint16, slot uint16) []uint16 {
	for slot != 0 {
		nd := n.avl(slot)
		if nd.Left != 0 {
			order = n.inOrder(order, nd.Left)
		}
		order = append(order, slot)
		slot = nd.Right
	}
	return order
}

// build makes a balanced subtree of sorted slots, and returns its root.
func (n *node) build(order []uint16, parent uint16) uint16 {
	if len(order) == 0 {
		return 0
	}
	mid := len(order) / 2
	slot := order[mid]
	nd := n.avl(slot)
	*nd = format.AvlNode{Parent: parent, Height: uint8(bits.Len(uint(len(order))))}
	if mid > 0 {
		nd.Left = n.build(order[:mid], slot)
		nd.Right = n.build(order[mid+1:], slot)
	}
	return slot
}

// moveItems moves the smallest or the greatest items from src to n, until their bytes reach amount.
// n must have room.
func (n *node) moveItems(src *node, amount int, greatest bool) {
	var room slots
	all := src.inOrder(room[:0], src.hdr().ItemRoot)
	count, bytes := 0, 0
	for ; bytes < amount; count++ {
		slot := all[count]
		if greatest {
			slot = all[len(all)-1-count]
		}
		bytes += itemBytes(int(src.item(slot).ValLen))
	}
	moved, kept := all[:count], all[count:]
	if greatest {
		moved = all[len(all)-count:]
		kept = all[:len(all)-count]
	}
	for _, slot := range moved {
		it := src.item(slot)
		n.append(home(&it.Key), &it.Key, it.Seq, it.Flags, src.val(it))
	}
	n.link(count)
	src.keep(kept, moved, bytes)
}

// keep removes the items in gone, which take so many bytes. kept has all others in their order.
func (n *node) keep(kept, gone []uint16, bytes int) {
	h := n.hdr()
	h.NrItems = uint16(len(kept))
	h.MidFreeLen += uint16(len(gone) * format.BtreeItemSize)
	h.TotalItemBytes -= uint16(bytes)
	end := slotOf(len(kept))
	for i, slot := range kept {
		if slot < end {
			continue
		}
		for gone[0] >= end {
			gone = gone[1:]
		}
		*n.item(gone[0]) = *n.item(slot) // the array must stay dense
		kept[i] = gone[0]
		gone = gone[1:]
	}
	h.ItemRoot = n.build(kept, 0)
	if n.isLeaf() {
		n.hashRebuild()
	}
}
