// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
	"sync"

	"scoutfs/block"
	"scoutfs/format"
)

// node is a btree block with usable items.
type node struct {
	buf   []byte // the whole block
	hdr   format.BtreeBlock
	items []format.BtreeItem // copies
	order []uint16           // item numbers in ascending key order
	seen  []bool             // used by avlCheck
}

// nodes recycles the nodes that free returns.
var nodes = sync.Pool{New: func() any { return new(node) }}

// free returns the node and its block to the pools. The caller must not use them afterwards.
func (n *node) free() {
	block.FreeBuf(n.buf)
	n.buf = nil
	nodes.Put(n)
}

// value returns an item's value, nil if the item's offset is invalid.
func (n *node) value(it *format.BtreeItem) []byte {
	if it.ValLen == 0 {
		return []byte{}
	}
	off, end := int(it.ValOff), int(it.ValOff)+int(it.ValLen)
	if off < format.BtreeHdrSize || off%8 != 0 || end > valuesEnd(n.hdr.Level) {
		return nil
	}
	return n.buf[off:end]
}

func valuesEnd(level uint8) int {
	if level == 0 {
		return format.BtreeLeafEnd
	}
	return format.BtreeParentEnd
}

// problems are the first finding of each rule in one block, and the number of further ones.
type problems struct {
	first map[int]problem
}

type problem struct {
	key  *format.Key
	msg  string
	more int
}

func (p *problems) add(rule int, key *format.Key, msg string, args ...any) {
	if p.first == nil {
		p.first = map[int]problem{}
	}
	if old, ok := p.first[rule]; ok {
		old.more++
		p.first[rule] = old
		return
	}
	one := problem{msg: fmt.Sprintf(msg, args...)}
	if key != nil {
		k := *key // the caller's key can stay on the stack
		one.key = &k
	}
	p.first[rule] = one
}

func (p *problems) report(c *checker, structure string, b format.Blkno) {
	for rule, one := range p.first {
		msg := one.msg
		if one.more > 0 {
			msg += fmt.Sprintf(" (and %d more in this block)", one.more)
		}
		c.err(rule, place{structure: structure, block: b, key: one.key}, "%s", msg)
	}
}

// parseNode checks a block by its own bytes: rules 8, 9, 10. It returns nil if no item can be
// used; ok is false if some items cannot.
func parseNode(buf []byte, level int, p *problems) (n *node, ok bool) {
	h, _ := format.Load[format.BtreeBlock](buf)
	if int(h.Level) != level {
		p.add(8, nil, "level %d, but level %d belongs here", h.Level, level)
		return nil, false
	}
	end := valuesEnd(h.Level)
	if format.BtreeHdrSize+int(h.NrItems)*format.BtreeItemSize > end {
		p.add(8, nil, "%d items do not fit", h.NrItems)
		return nil, false
	}
	n = nodes.Get().(*node)
	n.buf, n.hdr, n.items = buf, h, slices.Grow(n.items[:0], int(h.NrItems))[:h.NrItems]
	format.LoadSlice(n.items, buf[format.BtreeHdrSize:])
	ok = n.checkItems(p)
	n.checkOrder(p)
	if level == 0 {
		n.checkHash(p)
	}
	return n, ok
}

// gapEnd is the lowest valid offset of a value.
func (n *node) gapEnd() int {
	return format.BtreeHdrSize + int(n.hdr.NrItems)*format.BtreeItemSize + int(n.hdr.MidFreeLen)
}

// checkItems checks items, values and sums. Rules 8 and 9. It returns false if a value cannot be
// used.
func (n *node) checkItems(p *problems) bool {
	ok := true
	if n.hdr.MidFreeLen%8 != 0 || n.gapEnd() > valuesEnd(n.hdr.Level) {
		p.add(9, nil, "free gap of %d bytes after %d items", n.hdr.MidFreeLen, n.hdr.NrItems)
	}
	var used [format.LargeSize / 8]bool
	total := 0
	for i := range n.items {
		it := &n.items[i]
		val := n.value(it)
		total += format.BtreeItemSize + (int(it.ValLen)+7)/8*8
		if n.badPadding(i) {
			p.add(8, &it.Key, "item %d has padding that is not zero", i)
		}
		switch {
		case it.ValLen == 0 && it.ValOff != 0:
			p.add(9, &it.Key, "item %d has offset %d for no value", i, it.ValOff)
		case it.ValLen == 0:
		case val == nil || it.ValLen > format.MaxValue || int(it.ValOff) < n.gapEnd():
			p.add(9, &it.Key, "item %d has a value at %d of %d bytes", i, it.ValOff, it.ValLen)
			ok = ok && val != nil
		case n.overlaps(&used, it):
			p.add(9, &it.Key, "item %d has a value at %d of %d bytes that overlaps another", i, it.ValOff, it.ValLen)
		}
	}
	if total != int(n.hdr.TotalItemBytes) {
		p.add(9, nil, "total_item_bytes is %d, the items have %d", n.hdr.TotalItemBytes, total)
	}
	return ok
}

func (n *node) badPadding(i int) bool {
	b := n.buf[format.BtreeHdrSize+i*format.BtreeItemSize:]
	return b[7] != 0 || [5]byte(b[35:]) != [5]byte{} || [3]byte(b[53:]) != [3]byte{}
}

// overlaps marks the rounded space of a value and reports whether a part was already marked.
func (n *node) overlaps(used *[format.LargeSize / 8]bool, it *format.BtreeItem) bool {
	first, last := int(it.ValOff)/8, (int(it.ValOff)+int(it.ValLen)+7)/8
	if last*8 > valuesEnd(n.hdr.Level) {
		return true
	}
	for i := first; i < last; i++ {
		if used[i] {
			return true
		}
		used[i] = true
	}
	return false
}

// avlCheck walks the AVL tree of a block.
type avlCheck struct {
	n     *node
	p     *problems
	seen  []bool
	order []uint16
	quirk bool
}

// checkOrder walks the AVL tree, which defines the order of items. Rule 8. If the tree is broken
// it sorts the items instead.
func (n *node) checkOrder(p *problems) {
	n.seen = slices.Grow(n.seen[:0], len(n.items))[:len(n.items)]
	clear(n.seen)
	w := avlCheck{n: n, p: p, seen: n.seen, order: slices.Grow(n.order[:0], len(n.items))}
	w.quirk = len(n.items) == 2 && n.hdr.Hdr.Seq == 1 && n.mkfsHeights()
	_, ok := w.visit(n.hdr.ItemRoot, 0)
	if ok && len(w.order) != len(n.items) {
		p.add(8, nil, "the AVL tree links %d of %d items", len(w.order), len(n.items))
		ok = false
	}
	if !ok {
		w.order = w.order[:0]
		for i := range n.items {
			w.order = append(w.order, uint16(i))
		}
		slices.SortStableFunc(w.order, func(a, b uint16) int { return n.items[a].Key.Compare(&n.items[b].Key) })
	}
	n.order = w.order
	for i := 1; i < len(n.order); i++ {
		prev, cur := &n.items[n.order[i-1]].Key, &n.items[n.order[i]].Key
		if !prev.Less(cur) {
			p.add(8, cur, "the key follows %v", prev)
			ok = false
		}
	}
	if !ok {
		slices.SortStableFunc(n.order, func(a, b uint16) int { return n.items[a].Key.Compare(&n.items[b].Key) })
	}
}

// mkfsHeights reports whether two items have the heights that mkfs of the original stores: 0 for
// the root and 1 for its left child.
func (n *node) mkfsHeights() bool {
	first, second := &n.items[0].Node, &n.items[1].Node
	return n.hdr.ItemRoot == format.AvlFirst+format.BtreeItemSize && second.Height == 0 &&
		second.Left == format.AvlFirst && first.Height == 1
}

// visit checks the subtree at an AVL offset and returns its real height, or false if it cannot be
// walked. It visits each item once, so that the number of items bounds the recursion even in a
// damaged tree.
func (w *avlCheck) visit(slot, parent uint16) (height int, ok bool) {
	if slot == 0 {
		return 0, true
	}
	i := int(slot-format.AvlFirst) / format.BtreeItemSize
	if slot < format.AvlFirst || (slot-format.AvlFirst)%format.BtreeItemSize != 0 || i >= len(w.n.items) {
		w.p.add(8, nil, "AVL link %d leads to no item", slot)
		return 0, false
	}
	if w.seen[i] {
		w.p.add(8, &w.n.items[i].Key, "the AVL tree links item %d twice", i)
		return 0, false
	}
	w.seen[i] = true
	nd := &w.n.items[i].Node
	if nd.Parent != parent {
		w.p.add(8, &w.n.items[i].Key, "item %d has AVL parent %d instead of %d", i, nd.Parent, parent)
	}
	left, ok1 := w.visit(nd.Left, slot)
	w.order = append(w.order, uint16(i))
	right, ok2 := w.visit(nd.Right, slot)
	height = 1 + max(left, right)
	if !ok1 || !ok2 {
		return height, false
	}
	if left-right > 1 || right-left > 1 {
		w.p.add(8, &w.n.items[i].Key, "item %d has AVL subtrees of heights %d and %d", i, left, right)
	}
	if int(nd.Height) != height && !w.quirk {
		w.p.add(8, &w.n.items[i].Key, "item %d has AVL height %d instead of %d", i, nd.Height, height)
	}
	return height, true
}

// checkHash checks that a lookup through the hash table finds every item, and that the table has
// no other entries. Rule 10.
func (n *node) checkHash(p *problems) {
	table := n.buf[format.BtreeHashOff:][:2*format.BtreeHashNr]
	entry := func(at int) uint16 { return binary.LittleEndian.Uint16(table[2*at:]) }
	full := 0
	for at := 0; at < len(table); at += 8 { // four entries at once: the sum sets the top bit of each that is not 0
		const low = 0x7fff7fff7fff7fff
		four := binary.LittleEndian.Uint64(table[at:])
		full += bits.OnesCount64((four&low + low | four) &^ low)
	}
	if full != len(n.items) {
		p.add(10, nil, "the hash table has %d entries for %d items", full, len(n.items))
	}
	for i := range n.items {
		want := uint16(format.BtreeHdrSize + i*format.BtreeItemSize)
		at := int(n.items[i].Key.Hash32() % format.BtreeHashNr)
		for range format.BtreeHashNr {
			if e := entry(at); e == want || e == 0 {
				break
			}
			at = (at + 1) % format.BtreeHashNr
		}
		if entry(at) != want {
			p.add(10, &n.items[i].Key, "the hash table does not find item %d", i)
		}
	}
}
