// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"math"
	"slices"
	"sort"

	"scoutfs/block"
	"scoutfs/format"
)

// tree reads one btree in key order. It keeps the parents above its position, and a few leaves.
type tree struct {
	v     *View
	root  format.BtreeRoot
	cache *Cache   // may be nil
	path  []parent // the parent block of each level, starting with level 1

	// ahead says whether a leaf is worth reading together with those before it. nil: always.
	ahead func(*Span) bool
	ops   []block.Op // the length of this buffer limits a batch
	batch []node
	reads uint64 // the number of leaves that were read

	leaves []node // the rest of batch: the current leaf, and those that were read ahead
	items  []*format.BtreeItem
	parsed bool // items are those of leaves[0]
	pos    int  // the index of the next item
}

// parent is a block above the leaves.
type parent struct {
	ref      format.BlockRef
	children []child
}

func (v *View) newTree(r format.BtreeRoot, batch int) *tree {
	return &tree{
		v: v, root: r, path: make([]parent, max(r.Height, 1)-1),
		ops: make([]block.Op, batch), batch: make([]node, batch),
	}
}

func (t *tree) close() { t.drop(len(t.leaves)) }

// drop frees the first n leaves.
func (t *tree) drop(n int) {
	for i := range t.leaves[:n] {
		block.FreeBuf(t.leaves[i].buf)
		t.parsed = false
	}
	t.leaves = t.leaves[n:]
}

// siblings returns the block of a level that covers key, and those after it that have the same
// parent. The tree must have that level.
func (t *tree) siblings(key *format.Key, level int) ([]child, *badBlock) {
	list := []child{{t.root.Ref, everything}}
	for l := int(t.root.Height) - 1; l > level; l-- {
		p := &t.path[l-1]
		if p.ref != list[0].ref || len(p.children) == 0 {
			var bad *badBlock
			p.ref = list[0].ref
			if p.children, bad = t.v.children(t.cache, list[0], l, p.children[:0]); bad != nil {
				return nil, bad
			}
		}
		list = p.children[sort.Search(len(p.children), func(i int) bool { return !p.children[i].Hi.Less(key) }):]
	}
	return list, nil
}

// find returns the block of a level that covers key, or none if the tree is empty.
func (t *tree) find(key *format.Key, level int) (child, *badBlock) {
	list, bad := t.siblings(key, level)
	if bad != nil || t.root.Height == 0 {
		return child{}, bad
	}
	return list[0], nil
}

// load makes the leaf that covers key the current one. An empty tree has none.
func (t *tree) load(key *format.Key) *badBlock {
	if t.root.Height == 0 {
		return nil
	}
	at := slices.IndexFunc(t.leaves, func(n node) bool { return n.contains(key) })
	if at >= 0 {
		t.drop(at)
	} else if bad := t.readLeaves(key); bad != nil {
		return bad
	}
	if t.parsed {
		return nil
	}
	var bad *badBlock
	t.items, bad = t.v.parse(&t.leaves[0], 0, t.items[:0])
	t.parsed, t.pos = bad == nil, 0
	return bad
}

// readLeaves reads the leaf that covers key, and some that follow.
func (t *tree) readLeaves(key *format.Key) *badBlock {
	t.close()
	list, bad := t.siblings(key, 0)
	if bad != nil {
		return bad
	}
	t.leaves = append(t.batch[:0], node{child: list[0]})
	for _, c := range list[1:min(len(list), len(t.batch))] {
		if t.ahead != nil && !t.ahead(&c.Span) {
			break
		}
		t.leaves = append(t.leaves, node{child: c})
	}
	t.cache.read(t.v, t.leaves, t.ops)
	t.reads += uint64(len(t.leaves))
	return nil
}

// seek stores the first item from key on, and returns false if there is none. A block that cannot
// be read appears as an item at its first key, so that it spoils nothing before it.
func (t *tree) seek(key *format.Key, it *Item) bool {
	for from := *key; ; from = t.leaves[0].Hi.Inc() {
		if !t.parsed || !t.leaves[0].contains(&from) {
			if bad := t.load(&from); bad != nil {
				*it = Item{Key: from, Seq: math.MaxUint64, bad: bad}
				return true
			}
			if len(t.leaves) == 0 {
				return false
			}
		}
		if t.pos = t.search(&from); t.pos < len(t.items) {
			return t.Advance(it)
		}
		if t.leaves[0].Hi == format.KeyMax {
			return false
		}
	}
}

// search returns the place of the first item of the leaf from key on. It is usually close ahead.
func (t *tree) search(key *format.Key) int {
	items := t.items
	if t.pos == 0 || items[t.pos-1].Key.Less(key) {
		for i := t.pos; i < min(t.pos+4, len(items)); i++ {
			if !items[i].Key.Less(key) {
				return i
			}
		}
	}
	return sort.Search(len(items), func(i int) bool { return !items[i].Key.Less(key) })
}

// Advance stores the item after the last one. That must have been a real item.
//
//go:norace
func (t *tree) Advance(it *Item) bool {
	n := &t.leaves[0]
	if t.pos == len(t.items) {
		from := n.Hi.Inc()
		return n.Hi != format.KeyMax && t.seek(&from, it)
	}
	b := t.items[t.pos]
	t.pos++
	it.Key, it.Seq, it.Deleted, it.Value, it.bad = b.Key, b.Seq, b.Flags&format.ItemFlagDeletion != 0, n.value(b), nil
	return true
}
