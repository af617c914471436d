// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"iter"
	"slices"

	"scoutfs/block"
	"scoutfs/format"
)

// CacheBlocks is the capacity of a [Cache].
const CacheBlocks = 128

// Cache has the blocks that the cursors of one goroutine have used last, for readers that jump
// between keys. It also keeps failures, so clear it before a newer view.
// The zero value is empty.
type Cache struct {
	Reads uint64 // blocks from the device
	nodes []node // the one that was used last is at the end
}

// Cursor returns a cursor that reads through the cache.
func (c *Cache) Cursor(v *View) *Cursor {
	cursor := v.Cursor()
	for _, in := range cursor.inputs {
		in.tree.(*tree).cache = c
	}
	return cursor
}

// Clear frees the blocks.
func (c *Cache) Clear() {
	for _, n := range c.nodes {
		block.FreeBuf(n.buf)
	}
	c.nodes = nil
}

// use returns nil if the cache lacks the block.
func (c *Cache) use(ref format.BlockRef) *node {
	for i, n := range slices.Backward(c.nodes) {
		if n.ref == ref {
			c.nodes = append(slices.Delete(c.nodes, i, i+1), n)
			return &c.nodes[len(c.nodes)-1]
		}
	}
	return nil
}

// fill reads blocks that the cache lacks, in one batch. Their users verify them.
func (c *Cache) fill(v *View, missing []node) {
	if len(missing) == 0 {
		return
	}
	v.read(missing, make([]block.Op, len(missing)))
	c.Reads += uint64(len(missing))
	c.nodes = append(c.nodes, missing...)
	for len(c.nodes) > CacheBlocks {
		block.FreeBuf(c.nodes[0].buf)
		c.nodes = c.nodes[1:]
	}
}

// read is [View.read] for at most maxBatch nodes. c may be nil.
func (c *Cache) read(v *View, nodes []node, ops []block.Op) {
	if c == nil {
		v.read(nodes, ops)
		return
	}
	c.fill(v, slices.DeleteFunc(slices.Clone(nodes), func(n node) bool { return c.use(n.ref) != nil }))
	for i := range nodes {
		cached := c.use(nodes[i].ref)
		nodes[i].err = cached.err
		nodes[i].buf = block.AlignedBuf(format.LargeSize)
		copy(nodes[i].buf, cached.buf)
	}
}

// Prefetch reads the inodes of the first names in one batch, and returns the number of these names.
func (c *Cache) Prefetch(cursor *Cursor, names []Name) (n int) {
	var seen []format.BlockRef
	var missing []node
	for ; n < len(names) && len(seen) < CacheBlocks/4; n++ {
		for ref := range cursor.LeavesOf(names[n].Ino) {
			if slices.Contains(seen, ref) {
				continue
			}
			seen = append(seen, ref)
			if c.use(ref) == nil {
				missing = append(missing, node{ref: ref})
			}
		}
	}
	c.fill(cursor.v, missing)
	return n
}

// LeavesOf returns the leaves that [Cursor.Inode] needs. It reads only their parents, and leaves it
// to that method to report a failure.
func (c *Cursor) LeavesOf(ino format.Ino) iter.Seq[format.BlockRef] {
	return func(yield func(format.BlockRef) bool) {
		key := format.KeyInode(ino)
		for i := range c.inputs {
			if leaf, _ := c.inputs[i].tree.(*tree).find(&key, 0); !leaf.ref.IsNull() && !yield(leaf.ref) {
				return
			}
		}
	}
}
