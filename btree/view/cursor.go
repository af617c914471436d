// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"iter"

	"scoutfs/format"
)

// leafMemory limits the leaves that one cursor reads ahead, unless there are more trees than fit.
const (
	leafMemory = 4 << 20
	maxBatch   = 16 // leaves of one tree
)

// Cursor reads the current items of a view. It is fastest in ascending order, and it is for one
// goroutine. After a failure all its loops are empty: always ask [Cursor.Err].
type Cursor struct {
	v       *View
	inputs  []input
	merge   Merge
	floor   format.Key  // the key of the last seek: the trees have left all smaller keys behind
	placed  bool        // a seek has happened
	hi      format.Key  // the last key of the running loop
	horizon *format.Key // the last key that the current loop over inodes will reach, or nil
	busy    bool        // a loop over items runs
	err     error
	buf     []byte // holds a value that spans several items
}

// Cursor returns a new cursor, which the caller must close.
func (v *View) Cursor() *Cursor {
	c := &Cursor{v: v, inputs: make([]input, len(v.trees)), merge: Merge{Unmerged: v.unmerged}}
	batch := min(max(leafMemory/format.LargeSize/len(v.trees), 1), maxBatch)
	for i, r := range v.trees {
		t := v.newTree(r.BtreeRoot, batch)
		t.ahead = c.willRead
		c.inputs[i] = input{tree: t, merging: r.merging}
	}
	return c
}

// willRead reports whether the running loops come to a leaf. One over inodes skips the entries of
// a directory, unless it asks for them.
func (c *Cursor) willRead(leaf *Span) bool {
	lo, hi := &leaf.Lo, &leaf.Hi
	if c.horizon == nil {
		return !c.hi.Less(lo)
	}
	onlyEntries := lo.Zone == hi.Zone && lo.First == hi.First &&
		lo.Type >= format.TypeDirent && hi.Type <= format.TypeReaddir
	return !c.horizon.Less(lo) && (!onlyEntries || c.hi.Type == format.TypeReaddir)
}

// Close frees the cursor's memory.
func (c *Cursor) Close() {
	for i := range c.inputs {
		c.inputs[i].tree.(*tree).close()
	}
	c.placed = false
}

// Err returns the first failure. It is a [*Damage], or matches [ErrStale], or says why the super
// block cannot be read.
func (c *Cursor) Err() error { return c.err }

// Leaves returns how many leaves the cursor has read from the device.
func (c *Cursor) Leaves() (n uint64) {
	for i := range c.inputs {
		n += c.inputs[i].tree.(*tree).reads
	}
	return n
}

// Reset forgets a failure, so that other keys can be read.
func (c *Cursor) Reset() {
	c.Close()
	c.err = nil
}

// Items returns the current items from lo to hi. Two such loops of a cursor must not be nested.
func (c *Cursor) Items(lo, hi format.Key) iter.Seq[*Item] {
	return func(yield func(*Item) bool) {
		c.seek(&lo, &hi)
		c.busy = true
		for it := c.next(); it != nil && yield(it); it = c.next() {
		}
		c.busy = false
	}
}

// seek prepares [Cursor.next] for the keys from lo to hi.
func (c *Cursor) seek(lo, hi *format.Key) {
	if c.busy {
		panic("view: a cursor was moved within a loop over its items")
	}
	c.hi = *hi
	if c.err != nil {
		return
	}
	m := &c.merge
	if !c.placed || lo.Less(&c.floor) || m.any && !m.last.Less(lo) {
		m.heap, m.used, m.any, c.placed = m.heap[:0], false, false, true
		for i := range c.inputs {
			if in := &c.inputs[i]; in.tree.(*tree).seek(lo, &in.Item) {
				m.push(in)
			}
		}
	}
	for len(m.heap) > 0 && m.heap[0].Key.Less(lo) {
		in := m.heap[0]
		m.used = false
		m.moved(in.tree.(*tree).seek(lo, &in.Item))
	}
	c.floor = *lo
}

// next returns the next current item, or nil at the end or after a failure.
func (c *Cursor) next() *Item {
	if c.err != nil {
		return nil
	}
	it := c.merge.next(&c.hi)
	if it != nil && it.bad != nil {
		c.err = c.v.judge(it.bad, &it.Key)
		return nil
	}
	return it
}
