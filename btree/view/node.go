// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"errors"
	"fmt"

	"scoutfs/block"
	"scoutfs/format"
)

// child is a block of a tree, with the keys that it may have.
type child struct {
	ref format.BlockRef
	Span
}

// node is a block that was read.
type node struct {
	child
	buf []byte
	err error // the error of the device
}

// read fills the nodes in one batch. The caller frees their buffers.
func (v *View) read(nodes []node, ops []block.Op) {
	for i := range nodes {
		n := &nodes[i]
		n.buf = block.AlignedBuf(format.LargeSize)
		ops[i] = block.Op{Off: int64(n.ref.Blkno) << format.LargeShift, Buf: n.buf}
	}
	_ = v.meta.Do(ops[:len(nodes)]) // each operation has its own error
	for i := range nodes {
		nodes[i].err = ops[i].Err
	}
}

// parse verifies a node, and appends its items to out in ascending order. They share its memory.
func (v *View) parse(n *node, level int, out []*format.BtreeItem) ([]*format.BtreeItem, *badBlock) {
	err := n.err
	if err == nil {
		err = format.VerifyHeader(n.buf, format.BlockHeader{
			Magic: format.MagicBtree, Fsid: v.super.Hdr.Fsid, Seq: n.ref.Seq, Blkno: n.ref.Blkno,
		})
	}
	if err == nil {
		out, err = n.items(level, out)
	}
	if err != nil {
		return out[:0], &badBlock{n.child, err}
	}
	return out, nil
}

var errShape = errors.New("its items are not linked in order")

// items walks the AVL tree of the block. It checks only what a reader of items depends on, which
// costs a fraction of btree.VerifyBlock.
//
//go:norace
//go:nocheckptr
func (n *node) items(level int, out []*format.BtreeItem) ([]*format.BtreeItem, error) {
	h := format.Overlay[format.BtreeBlock](n.buf)
	if int(h.Level) != level {
		return out, fmt.Errorf("level %d, but level %d belongs here", h.Level, level)
	}
	var stack [32]*format.BtreeItem
	depth := 0
	for slot := int(h.ItemRoot); slot != 0 || depth > 0; {
		for slot != 0 {
			at := format.AvlBase + slot
			if depth == len(stack) || at%8 != 0 || at+format.BtreeItemSize > format.LargeSize {
				return out, errShape
			}
			it := format.Overlay[format.BtreeItem](n.buf[at:])
			stack[depth], depth, slot = it, depth+1, int(it.Node.Left)
		}
		depth--
		it := stack[depth]
		if len(out) > 0 && !out[len(out)-1].Key.Less(&it.Key) {
			return out, errShape
		}
		if int(it.ValOff)+int(it.ValLen) > format.LargeSize || level > 0 && it.ValLen != refSize {
			return out, fmt.Errorf("item %v has a value of %d bytes at %d", it.Key, it.ValLen, it.ValOff)
		}
		out, slot = append(out, it), int(it.Node.Right)
	}
	if len(out) != int(h.NrItems) {
		return out, errShape
	}
	if level == 0 && len(out) > 0 && !(n.contains(&out[0].Key) && n.contains(&out[len(out)-1].Key)) {
		return out, errors.New("it has keys outside of its range")
	}
	return out, nil
}

// BlockItems returns the items of a btree block in ascending order. They share its memory. The
// caller must have verified the block's header.
func BlockItems(b []byte) ([]*format.BtreeItem, error) {
	h := format.Overlay[format.BtreeBlock](b)
	n := node{Span: everything, buf: b}
	return n.items(int(h.Level), make([]*format.BtreeItem, 0, h.NrItems))
}

const refSize = 16 // the size of a format.BlockRef

func (n *node) value(it *format.BtreeItem) []byte {
	end := int(it.ValOff) + int(it.ValLen)
	return n.buf[it.ValOff:end:end]
}

// children reads a parent, and appends its children to out.
func (v *View) children(cache *Cache, parent child, level int, out []child) ([]child, *badBlock) {
	nodes := []node{{child: parent}}
	cache.read(v, nodes, make([]block.Op, 1))
	n := &nodes[0]
	defer block.FreeBuf(n.buf)
	items, bad := v.parse(n, level, make([]*format.BtreeItem, 0, format.MaxParentItems))
	if bad != nil {
		return out, bad
	}
	lo := parent.Lo
	for _, it := range items {
		if it.Key.Less(&lo) {
			break
		}
		ref, _ := format.Load[format.BlockRef](n.value(it))
		if !it.Key.Less(&parent.Hi) {
			return append(out, child{ref, Span{lo, parent.Hi}}), nil
		}
		out, lo = append(out, child{ref, Span{lo, it.Key}}), it.Key.Inc()
	}
	return out[:0], &badBlock{parent, fmt.Errorf("it has no child for key %v", lo)}
}
