// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package btreetest reads whole trees for tests. It finds the items of a block without the code of
// package btree.
package btreetest

import (
	"fmt"
	"slices"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// CheckOptions configure [Check]. All functions may be nil.
type CheckOptions struct {
	// Subtree: the root is a block of a taller tree, so that its last key need
	// not be format.KeyMax and it may have a single child.
	Subtree bool
	// Block is called for every block, before its children. An error ends Check.
	Block func(ref format.BlockRef, level int) error
	// Item is called for every item of a leaf, in ascending order. The Item is
	// only valid in the call. An error ends Check.
	Item func(it *btree.Item) error
	// Warn is called for unusual but valid blocks: blocks below the low-water mark and
	// empty leaves, except roots.
	Warn func(ref format.BlockRef, reason string)
}

// Check reads a whole tree and returns the first violation of the rules for writers as a
// *format.CorruptError, or the first error of a read or of a function of o.
// See doc/reference/format.md#btree-rules.
func Check(c *block.Cache, root *format.BtreeRoot, o CheckOptions) error {
	t := tree{c: c, o: o, top: int(root.Height) - 1}
	if err := t.checkRoot(root); err != nil || root.Height == 0 {
		return err
	}
	return t.check(root.Ref, t.top, format.Key{}, format.KeyMax)
}

// Blocks calls fn for every block of the tree, parents before their children and these in ascending
// order, until fn returns an error. It reads the parents but not the leaves.
func Blocks(c *block.Cache, root *format.BtreeRoot, fn func(ref format.BlockRef, level int) error) error {
	t := tree{c: c, o: CheckOptions{Block: fn}}
	if err := t.checkRoot(root); err != nil || root.Height == 0 {
		return err
	}
	return t.blocks(root.Ref, int(root.Height)-1)
}

type tree struct {
	c   *block.Cache
	o   CheckOptions
	top int // the level of the root
}

func (t *tree) corrupt(ref format.BlockRef, reason string, args ...any) error {
	return &format.CorruptError{
		Device: t.c.Device().Name(), Blkno: ref.Blkno, Reason: "btree: " + fmt.Sprintf(reason, args...),
	}
}

func (t *tree) checkRoot(root *format.BtreeRoot) error {
	if root.Height > format.MaxHeight || (root.Height == 0) != root.Ref.IsNull() {
		return t.corrupt(root.Ref, "root of height %d", root.Height)
	}
	return nil
}

// read returns a block that the caller releases.
func (t *tree) read(ref format.BlockRef, level int) (*block.Block, error) {
	b, err := t.c.Read(ref, btree.Kind)
	if err != nil {
		return nil, fmt.Errorf("btree: read block %d: %w", ref.Blkno, err)
	}
	if got := int(node(b.Bytes()).header().Level); got != level {
		b.Release()
		return nil, t.corrupt(ref, "level %d instead of %d", got, level)
	}
	return b, nil
}

func (t *tree) blocks(ref format.BlockRef, level int) error {
	if err := t.o.Block(ref, level); err != nil || level == 0 {
		return err
	}
	b, err := t.read(ref, level)
	if err != nil {
		return err
	}
	defer b.Release()
	n := node(b.Bytes())
	for _, it := range n.items() {
		if err := t.blocks(n.child(it), level-1); err != nil {
			return err
		}
	}
	return nil
}

// check checks the block of ref, which may have the keys from lo to hi, and all below it.
func (t *tree) check(ref format.BlockRef, level int, lo, hi format.Key) error {
	if t.o.Block != nil {
		if err := t.o.Block(ref, level); err != nil {
			return err
		}
	}
	b, err := t.read(ref, level)
	if err != nil {
		return err
	}
	defer b.Release()
	n := node(b.Bytes())
	if err := btree.VerifyBlock(n); err != nil { // it may be dirty
		return t.corrupt(ref, "%v", err)
	}
	items := n.items()
	if len(items) > 0 {
		if first, last := items[0].Key, items[len(items)-1].Key; first.Less(&lo) || hi.Less(&last) {
			return t.corrupt(ref, "keys %v to %v instead of %v to %v", first, last, lo, hi)
		}
	}
	if defect := n.defect(); defect != "" {
		return t.corrupt(ref, "%s", defect)
	}
	t.warn(ref, n, level)
	if level == 0 {
		return t.visit(n, items)
	}
	if isWhole := !t.o.Subtree || level < t.top; isWhole && len(items) < 2 {
		return t.corrupt(ref, "parent with a single child")
	}
	if last := items[len(items)-1].Key; hi == format.KeyMax && !t.o.Subtree && last != format.KeyMax {
		return t.corrupt(ref, "last key %v on the right edge", last)
	}
	for i, it := range items {
		if i > 0 {
			lo = items[i-1].Key.Inc()
		}
		if err := t.check(n.child(it), level-1, lo, it.Key); err != nil {
			return err
		}
	}
	return nil
}

// visit calls the caller's function for the items of a leaf.
func (t *tree) visit(n node, items []*format.BtreeItem) error {
	if t.o.Item == nil {
		return nil
	}
	var out btree.Item
	for _, it := range items {
		out = btree.Item{Key: it.Key, Seq: it.Seq, Flags: it.Flags, Val: n[it.ValOff:][:it.ValLen:it.ValLen]}
		if err := t.o.Item(&out); err != nil {
			return err
		}
	}
	return nil
}

// warn reports blocks that are emptier than changes leave them.
func (t *tree) warn(ref format.BlockRef, n node, level int) {
	switch h := n.header(); {
	case t.o.Warn == nil || level == t.top:
	case h.NrItems == 0:
		t.o.Warn(ref, "empty leaf")
	case int(h.TotalItemBytes) < format.BtreeLowWater:
		t.o.Warn(ref, "block below the low-water mark")
	}
}

// node is the bytes of a valid block.
type node []byte

func (n node) header() *format.BtreeBlock { return format.Overlay[format.BtreeBlock](n) }

// slot returns the offset of item i from format.AvlBase.
func slot(i int) int { return format.AvlFirst + i*format.BtreeItemSize }

func (n node) bytesOf(i int) []byte { return n[format.AvlBase+slot(i):][:format.BtreeItemSize] }

func (n node) item(i int) *format.BtreeItem { return format.Overlay[format.BtreeItem](n.bytesOf(i)) }

// items returns the items in the order of their keys.
func (n node) items() []*format.BtreeItem {
	items := make([]*format.BtreeItem, n.header().NrItems)
	for i := range items {
		items[i] = n.item(i)
	}
	slices.SortFunc(items, func(a, b *format.BtreeItem) int { return a.Key.Compare(&b.Key) })
	return items
}

func (n node) child(it *format.BtreeItem) format.BlockRef {
	return *format.Overlay[format.BlockRef](n[it.ValOff:])
}

// hasHeightsOfMkfs reports whether the block has the two items and the wrong heights that the
// original's mkfs writes.
func (n node) hasHeightsOfMkfs() bool {
	if h := n.header(); h.NrItems != 2 || int(h.ItemRoot) != slot(1) {
		return false
	}
	top := format.Overlay[format.AvlNode](n.bytesOf(1))
	return top.Height == 0 && int(top.Left) == slot(0)
}

// defect returns the first defect that readers accept but writers must not write, or "".
func (n node) defect() string {
	h := n.header()
	if n.hasHeightsOfMkfs() && h.Hdr.Seq != 1 {
		return "tree heights of mkfs in a block with another seq"
	}
	for i := range int(h.NrItems) {
		it, b := n.item(i), n.bytesOf(i)
		switch {
		case [3]byte(b[len(b)-3:]) != [3]byte{} || b[7] != 0:
			return "item padding is not zero"
		case it.ValLen == 0 && it.ValOff != 0:
			return "offset of an empty value is not zero"
		case it.Flags&^format.ItemFlagDeletion != 0:
			return "unknown item flags"
		case it.Flags != 0 && it.ValLen != 0:
			return "deletion item with a value"
		case h.Level > 0 && it.Flags != 0:
			return "parent item with flags"
		}
	}
	return ""
}
