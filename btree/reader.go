// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"fmt"
	"slices"

	"scoutfs/block"
	"scoutfs/format"
)

// orderedKind is for leaves whose items are only read in order, without the hash table.
var orderedKind = &block.Kind{Magic: format.MagicBtree, Verify: verifyOrdered, Full: Kind}

const (
	// fewItems is how many items a lookup takes from a leaf that was hardly used lately. They are
	// enough for an inode with its backref, xattrs and first extents.
	fewItems = 16
	// fewTrees is how many trees a read handles without an allocation.
	fewTrees = 8
)

// Reader reads the items around a key from several committed trees at once. It remembers which
// leaves were used lately, so that it can read ahead of scans and do little for random lookups.
// Many goroutines may use it. See doc/reference/semantics.md#reading-ahead.
type Reader struct {
	c       *block.Cache
	history history
}

// NewReader returns a reader of the trees in c.
func NewReader(c *block.Cache) *Reader {
	r := &Reader{c: c}
	r.history.init(int(c.Metrics().Budget/format.LargeSize), c.Has)
	return r
}

// position is the block that a read has reached in one tree.
type position struct {
	ref   format.BlockRef
	level int
	span  span
}

// request is what a read is asked for, and what the history makes of that.
type request struct {
	key  format.Key
	scan bool

	few   bool              // take only a few items
	ahead []format.BlockRef // leaves to read with those of the key
}

// Read chooses a range of keys that includes key, and calls fn for all items that the trees have in
// it. It goes from tree to tree, and through each in ascending order. first is true for the first
// item of a tree. The Item and its value are only valid in fn. scan says that the caller lists a
// directory or walks an index.
//
// Read waits for the device at most once for each level. Damage fails it as it fails [Walk], except
// that it neither uses nor verifies the hash tables of leaves.
func (r *Reader) Read(
	roots []format.BtreeRoot, key *format.Key, scan bool, fn func(it *Item, first bool),
) (start, end format.Key, err error) {
	q := request{key: *key, scan: scan}
	trees, top := make([]position, 0, fewTrees), 0
	for i := range roots {
		empty, err := checkRoot(r.c, &roots[i])
		if err != nil {
			return start, end, err
		}
		if !empty {
			level := int(roots[i].Height) - 1
			trees, top = append(trees, position{roots[i].Ref, level, span{hi: format.KeyMax}}), max(top, level)
		}
	}
	r.c.Events().BtreeWalk.Add(uint64(len(trees)))
	for level := top; level > 0; level-- {
		if err := r.descend(trees, level, &q); err != nil {
			return start, end, err
		}
	}
	leaves, err := r.readLevel(make([]*block.Block, 0, fewTrees), trees, 0, q.ahead)
	if err != nil {
		return start, end, err
	}
	defer releaseAll(leaves)
	s := span{hi: format.KeyMax}
	for i, b := range leaves {
		if err := nodeOf(b).checkSpan(r.c, b.Ref(), &trees[i].span); err != nil {
			return start, end, err
		}
		if q.few {
			nodeOf(b).narrowToFew(key, &trees[i].span)
		}
		s.intersect(&trees[i].span)
	}
	var it Item
	for _, b := range leaves {
		n := nodeOf(b)
		first := n.ge(&s.lo)
		for slot := first; slot != 0 && !s.hi.Less(&n.item(slot).Key); slot = n.next(slot) {
			n.view(slot, &it)
			fn(&it, slot == first)
		}
	}
	return s.lo, s.hi, nil
}

// descend moves the trees that have reached a level of parents to the next level.
func (r *Reader) descend(trees []position, level int, q *request) error {
	parents, err := r.readLevel(make([]*block.Block, 0, fewTrees), trees, level, nil)
	if err != nil {
		return err
	}
	defer releaseAll(parents)
	for i := range trees {
		t := &trees[i]
		if t.level != level {
			continue
		}
		n := nodeOf(parents[0])
		parents = parents[1:]
		slot := n.ge(&q.key)
		if slot == 0 {
			return noChild(r.c, t.ref, q.key)
		}
		n.narrow(slot, &t.span)
		t.ref, t.level = *n.child(slot), level-1
		if level == 1 {
			r.history.visit(n, slot, q)
		}
	}
	return nil
}

// readLevel returns the pinned blocks of the trees that have reached a level, in the memory of buf.
func (r *Reader) readLevel(
	buf []*block.Block, trees []position, level int, ahead []format.BlockRef,
) ([]*block.Block, error) {
	refs := make([]format.BlockRef, 0, fewTrees)
	for i := range trees {
		if trees[i].level == level {
			refs = append(refs, trees[i].ref)
		}
	}
	kind := Kind
	if level == 0 {
		kind = orderedKind
	}
	blocks := slices.Grow(buf, len(refs))[:len(refs)]
	if err := r.c.ReadAhead(refs, ahead, kind, blocks); err != nil {
		return nil, fmt.Errorf("btree: read level %d: %w", level, err)
	}
	for i, b := range blocks {
		if got := int(nodeOf(b).hdr().Level); got != level {
			releaseAll(blocks)
			return nil, wrongLevel(r.c, refs[i], got, level)
		}
	}
	return blocks, nil
}

func releaseAll(blocks []*block.Block) {
	for _, b := range blocks {
		b.Release()
	}
}

// narrowToFew reduces a leaf's span to a few items from key on, with the gaps on both sides.
func (n *node) narrowToFew(key *format.Key, s *span) {
	slot, before := n.ge(key), n.last()
	if slot != 0 {
		before = n.prev(slot)
	}
	if before != 0 {
		s.lo = n.item(before).Key.Inc()
	}
	for i := 0; i < fewItems && slot != 0; i++ {
		slot = n.next(slot)
	}
	if slot != 0 {
		s.hi = n.item(slot).Key.Dec()
	}
}

func (s *span) intersect(other *span) {
	if s.lo.Less(&other.lo) {
		s.lo = other.lo
	}
	if other.hi.Less(&s.hi) {
		s.hi = other.hi
	}
}
