// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"encoding/binary"
	"fmt"

	"scoutfs/format"
)

// Builds with the race detector verify blocks after most changes. The loops over items and buckets
// are not instrumented, because that would take a large part of the tests' time and find nothing:
// blocks lie outside of the Go heap, where the detector and checkptr do not look.

// VerifyBlock checks all that can be known of a btree block from its own bytes
// alone: counts and bounds, the AVL tree, keys in order, values that do not
// overlap, the hash table. Everything else in this package relies on it, so
// that no bytes make it panic or loop. b is the whole block, 8-byte aligned.
// The header (crc, magic, fsid, seq, blkno) is the cache's business.
//
// What readers accept (doc/reference/format.md#btree-rules) passes: any occupancy, a gap
// that is recorded smaller than it is, stale bytes, item seqs in any tree, and
// the AVL heights that mkfs stores.
func VerifyBlock(b []byte) error {
	if err := verifyOrdered(b); err != nil {
		return err
	}
	if n := (*node)(b); n.isLeaf() {
		return n.verifyHash()
	}
	return nil
}

// verifyOrdered is VerifyBlock without the hash table.
func verifyOrdered(b []byte) error {
	if len(b) != format.LargeSize {
		return fmt.Errorf("block is %d bytes", len(b))
	}
	n := (*node)(b)
	if err := n.verifyHeader(); err != nil {
		return err
	}
	if err := n.verifyItems(); err != nil {
		return err
	}
	return n.verifyAvl()
}

func (n *node) verifyHeader() error {
	h := n.hdr()
	if h.Level >= format.MaxHeight {
		return fmt.Errorf("level %d", h.Level)
	}
	if h.MidFreeLen%8 != 0 {
		return fmt.Errorf("free gap of %d bytes is not aligned", h.MidFreeLen)
	}
	if top := n.gapEnd(); top > end(h.Level) {
		return fmt.Errorf("%d items and a gap of %d bytes end at %d", h.NrItems, h.MidFreeLen, top)
	}
	if h.Level > 0 && h.NrItems == 0 {
		return fmt.Errorf("parent without items")
	}
	return nil
}

// gapEnd is the lowest offset at which a value may lie.
func (n *node) gapEnd() int {
	h := n.hdr()
	return format.BtreeHdrSize + int(h.NrItems)*format.BtreeItemSize + int(h.MidFreeLen)
}

// verifyItems checks each item but not how they are linked.
//
//go:norace
//go:nocheckptr
func (n *node) verifyItems() error {
	h := n.hdr()
	var used [format.LargeSize / 8 / 64]uint64 // one bit for 8 bytes of values
	total, low, high := 0, n.gapEnd(), end(h.Level)
	for i := range int(h.NrItems) {
		it := n.item(slotOf(i))
		pad := format.AvlBase + int(slotOf(i)) + itemKeyOff + keyBytes
		if binary.LittleEndian.Uint64(n[pad+keyPad-8:])>>(8*(8-keyPad)) != 0 {
			return fmt.Errorf("item %d: key padding is not zero", i)
		}
		off, size := int(it.ValOff), round8(int(it.ValLen))
		if size != 0 && (it.ValLen > format.MaxValue || off%8 != 0 || off < low || off+size > high) {
			return fmt.Errorf("item %d: value at %d length %d", i, it.ValOff, it.ValLen)
		}
		if h.Level > 0 {
			if err := n.verifyChild(i); err != nil {
				return err
			}
		}
		if !markUsed(&used, uint(off)/8, uint(size)/8) {
			return fmt.Errorf("item %d: value at %d length %d overlaps another", i, it.ValOff, it.ValLen)
		}
		total += format.BtreeItemSize + size
	}
	if total != int(h.TotalItemBytes) {
		return fmt.Errorf("items are %d bytes, header says %d", total, h.TotalItemBytes)
	}
	return nil
}

// verifyChild checks the value of a parent's item, which is known to lie in the block.
func (n *node) verifyChild(i int) error {
	if size := n.item(slotOf(i)).ValLen; size != uint16(format.Size[format.BlockRef]()) {
		return fmt.Errorf("item %d: parent has value of %d bytes", i, size)
	}
	if blkno := n.child(slotOf(i)).Blkno; blkno < format.FirstMetaBlkno {
		return fmt.Errorf("item %d: reference to block %d", i, blkno)
	}
	return nil
}

// markUsed sets count bits from first on and reports whether all were clear.
//
//go:norace
func markUsed(used *[format.LargeSize / 8 / 64]uint64, first, count uint) bool {
	for count > 0 {
		in := min(count, 64-first%64)
		mask := (^uint64(0) >> (64 - in)) << (first % 64)
		if used[first/64]&mask != 0 {
			return false
		}
		used[first/64] |= mask
		first += in
		count -= in
	}
	return true
}

// avlWalk is how far verifyAvl has come.
type avlWalk struct {
	n    *node
	last *format.Key // the key of the previous item in order
	seen int
}

// verifyAvl walks the tree in order. Heights that fall strictly bound the
// depth, and ascending keys keep it from coming to an item twice.
func (n *node) verifyAvl() error {
	h := n.hdr()
	w := avlWalk{n: n}
	height := 0
	if h.ItemRoot != 0 {
		if !n.isSlot(h.ItemRoot) {
			return fmt.Errorf("root offset %d is no item", h.ItemRoot)
		}
		height = n.height(h.ItemRoot)
		if n.hasQuirk() {
			height = 2
		}
	}
	if height > maxAvlHeight {
		return fmt.Errorf("tree of height %d", height)
	}
	if err := w.visit(h.ItemRoot, 0, height); err != nil {
		return err
	}
	if w.seen != int(h.NrItems) {
		return fmt.Errorf("tree links %d of %d items", w.seen, h.NrItems)
	}
	return nil
}

// maxAvlHeight is more than a balanced tree of 1169 items, which is all that a
// block has space for, can have.
const maxAvlHeight = 16

// isSlot reports whether a link's value is the slot of an item.
func (n *node) isSlot(slot uint16) bool {
	return slot >= format.AvlFirst && (slot-format.AvlFirst)%format.BtreeItemSize == 0 &&
		int(slot-format.AvlFirst)/format.BtreeItemSize < n.nr()
}

// visit checks the subtree at slot, which is 0 or has exactly the height. It runs for each item
// that is read from the device, so it calls itself only for left children.
//
//go:norace
//go:nocheckptr
func (w *avlWalk) visit(slot, parent uint16, height int) error {
	for n := w.n; slot != 0; {
		it := n.item(slot)
		left, right := it.Node.Left, it.Node.Right
		if it.Node.Parent != parent {
			return fmt.Errorf("tree node %d has parent %d instead of %d", slot, it.Node.Parent, parent)
		}
		if left != 0 && !n.isSlot(left) || right != 0 && !n.isSlot(right) {
			return fmt.Errorf("tree node %d has children %d and %d", slot, left, right)
		}
		lh, rh := n.height(left), n.height(right)
		if height != 1+max(lh, rh) || lh-rh > 1 || rh-lh > 1 || (lh == 0) != (left == 0) || (rh == 0) != (right == 0) {
			return fmt.Errorf("tree node %d has height %d over %d and %d", slot, height, lh, rh)
		}
		if left != 0 {
			if err := w.visit(left, slot, lh); err != nil {
				return err
			}
		}
		if w.last != nil && !w.last.Less(&it.Key) {
			return fmt.Errorf("key %v follows %v", it.Key, *w.last)
		}
		w.last = &it.Key
		w.seen++
		slot, parent, height = right, slot, rh
	}
	return nil
}

// verifyHash checks that each item is in the table once, where a lookup for its
// key finds it.
//
//go:norace
//go:nocheckptr
func (n *node) verifyHash() error {
	used := 0
	for i := n.nextUsed(0); i < format.BtreeHashNr; i = n.nextUsed(i + 1) {
		used++
	}
	if used != n.nr() {
		return fmt.Errorf("hash table has %d of %d items", used, n.nr())
	}
	var seen [(format.MaxLeafItems + 63) / 64]uint64
	run, last := 0, -1                            // full buckets right before this one; the full bucket before this one
	for n.bucket(format.BtreeHashNr-1-run) != 0 { // the table is a ring, and larger than a leaf has items
		run++
	}
	for i := n.nextUsed(0); i < format.BtreeHashNr; last, i = i, n.nextUsed(i+1) {
		if i != last+1 {
			run = 0
		}
		off := n.bucket(i)
		slot := off - format.AvlBase
		if off < format.AvlBase || !n.isSlot(slot) {
			return fmt.Errorf("hash bucket %d is %d, no item", i, off)
		}
		dist := (i - home(&n.item(slot).Key) + format.BtreeHashNr) % format.BtreeHashNr
		nr := int(slot-format.AvlFirst) / format.BtreeItemSize
		if dist > run || seen[nr/64]>>(nr%64)&1 != 0 {
			return fmt.Errorf("hash bucket %d is %d, out of place", i, off)
		}
		seen[nr/64] |= 1 << (nr % 64)
		run++
	}
	return nil
}

// nextUsed returns the first bucket from i on that is not empty, or the number of buckets. Most
// buckets are empty, so it skips four at a time.
//
//go:norace
func (n *node) nextUsed(i int) int {
	for i+4 <= format.BtreeHashNr && binary.LittleEndian.Uint64(n[format.BtreeHashOff+2*i:]) == 0 {
		i += 4
	}
	for i < format.BtreeHashNr && n.bucket(i) == 0 {
		i++
	}
	return i
}
