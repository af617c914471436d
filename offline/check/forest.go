// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"scoutfs/btree/view"
	"scoutfs/format"
)

// leafBudget limits the leaves in memory while all trees are read at once.
const leafBudget = 128 << 20

// treeReader reads one item tree of the forest in key order, in its own goroutine, one batch of
// leaves ahead.
type treeReader struct {
	c     *checker
	log   *logTree // nil for fs_root
	name  string
	ch    chan []*node
	batch []*node
	node  int // the index in batch
	pos   int // the index in batch[node].order

	key  format.Key // the key of the last item
	seq  uint64
	any  bool // there was a last item
	lock format.Key
	bits bool // lock's bits are set in the bloom block
}

// Advance stores the next item in out. It returns false at the end.
func (r *treeReader) Advance(out *view.Item) bool {
	for {
		if r.node >= len(r.batch) {
			var ok bool
			if r.batch, ok = <-r.ch; !ok {
				return false
			}
			r.node, r.pos = 0, 0
			continue
		}
		n := r.batch[r.node]
		if r.pos >= len(n.order) {
			n.free()
			r.node++
			r.pos = 0
			continue
		}
		it := &n.items[n.order[r.pos]]
		val := n.value(it)
		r.pos++
		if val == nil || r.any && !r.key.Less(&it.Key) {
			r.c.fsLost.Store(true) // a finding has reported the damage
			continue
		}
		r.key, r.seq, r.any = it.Key, it.Seq, true
		*out = view.Item{Key: it.Key, Seq: it.Seq, Deleted: it.Flags&format.ItemFlagDeletion != 0, Value: val}
		if r.log != nil {
			r.checkLogItem(n.hdr.Hdr.Blkno)
		}
		return true
	}
}

// drop waits until the reader's goroutine has ended and frees the unused leaves.
func (r *treeReader) drop() {
	if r.node < len(r.batch) {
		freeLeaves(r.batch[r.node:])
		r.batch = nil
	}
	for leaves := range r.ch {
		freeLeaves(leaves)
	}
}

// freeLeaves frees the leaves that are not nil.
func freeLeaves(leaves []*node) {
	for _, n := range leaves {
		if n != nil {
			n.free()
		}
	}
}

// checkLogItem checks an item against its log tree. Rule 22.
func (r *treeReader) checkLogItem(b format.Blkno) {
	if r.seq > r.log.MaxItemSeq {
		r.c.err(22, place{structure: r.name, block: b, key: &r.key}, "item seq %d is above max_item_seq %d",
			r.seq, r.log.MaxItemSeq)
	}
	if r.log.bloom == nil {
		return // the bloom block has a finding already
	}
	if lock := lockStart(&r.key); lock != r.lock {
		r.lock, r.bits = lock, r.log.hasBits(&lock)
	}
	if !r.bits {
		r.c.err(22, place{structure: r.name, block: b, key: &r.key}, "the bloom block lacks a bit of lock %v", r.lock)
	}
}

// startReaders starts reading all item trees.
func (c *checker) startReaders() []*treeReader {
	batch := min(max(leafBudget/format.LargeSize/6/(len(c.logs)+1), 1), batchBlocks)
	top, seen := c.topLevel(), map[format.Blkno]bool{}
	fs := &tree{name: "fs_root", kind: treeFS, root: c.super.FSRoot, items: true, batch: batch,
		shared: func(ref format.BlockRef, level int) bool {
			if level != top || seen[ref.Blkno] {
				return false
			}
			_, ok := c.merge.tops[ref.Blkno]
			seen[ref.Blkno] = ok
			return ok
		}}
	list := []*treeReader{c.start(fs, nil)}
	for _, l := range c.logs {
		t := &tree{name: l.name + " item_root", kind: treeLog, root: l.ItemRoot, items: true, batch: batch}
		t.holes = l.Rid == view.LostRid || l.MergeInput(c.merge.seq)
		list = append(list, c.start(t, l))
	}
	return list
}

func (c *checker) start(t *tree, log *logTree) *treeReader {
	r := &treeReader{c: c, log: log, name: t.name, ch: make(chan []*node, 1)}
	t.leaves = func(leaves []*node) bool {
		select {
		case r.ch <- append([]*node(nil), leaves...):
			return true
		case <-c.ctx.Done():
			freeLeaves(leaves)
			return false
		}
	}
	go func() {
		defer close(r.ch)
		c.walk(t)
	}()
	return r
}

// checkForest merges the items of fs_root and of all log trees in key order and checks the
// current ones: rules 25 to 39. See doc/reference/format.md#item-versions.
func (c *checker) checkForest() {
	f := newFsCheck(c)
	var m view.Merge
	for _, p := range c.merge.left {
		m.Unmerged = append(m.Unmerged, view.Span{Lo: p.lo, Hi: p.hi})
	}
	for _, r := range c.startReaders() {
		defer r.drop()
		m.Add(r, r.log != nil && r.log.MergeInput(c.merge.seq))
	}
	for it := m.Next(); it != nil && c.ctx.Err() == nil; it = m.Next() {
		if it.Key.Zone == format.ZoneTotl {
			f.total(it)
		} else {
			f.item(&it.Key, it.Value)
		}
	}
	if c.ctx.Err() == nil {
		f.finish()
	}
}

// total notes the sum that the trees have of a total.
func (f *fsCheck) total(it *view.Item) {
	if sum, _ := format.Load[format.Totl](it.Value); sum != (format.Totl{}) {
		f.totals[it.Key] = totals{has: sum}
	}
	f.c.report.Items++
}
