// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"fmt"

	"scoutfs/btree/view"
	"scoutfs/format"
)

// tree is a btree of the volume.
type tree struct {
	name    string // the same name as in the findings of a check
	keys    span   // the keys that a tree of this kind can have
	roots   []branch
	log     *format.LogTrees // nil unless it is a log tree that logs_root has
	isInput bool             // the tree is an input of the running merge
	maxSeq  uint64           // the highest seq of the readable items
}

// forest has the items of the volume, as far as they can be read.
type forest struct {
	*reader
	// patches has the blocks that take the place of a block. Nothing takes the place of a lost
	// leaf.
	patches  map[format.BlockRef][]branch
	main     *tree
	logs     []*tree
	unmerged view.Spans // where the inputs of the running merge count
}

// leaves reads the leaves of a tree that meet some keys.
type leaves struct {
	f          *forest
	want       span
	stack      [][]branch
	err        error
	readsAhead bool
}

func (f *forest) leavesOf(t *tree, want span) *leaves {
	fitsCache := t == f.main || (1+len(f.logs))*readAhead < cachedNodes
	return &leaves{f: f, want: want, stack: [][]branch{t.roots}, readsAhead: want == allKeys && fitsCache}
}

// next returns nil at the end, and after an error.
func (l *leaves) next() *node {
	for l.err == nil && len(l.stack) > 0 {
		top := len(l.stack) - 1
		list := l.stack[top]
		if len(list) == 0 {
			l.stack = l.stack[:top]
			continue
		}
		l.stack[top] = list[1:]
		if !list[0].meets(l.want) {
			continue
		}
		if patch, ok := l.f.patches[list[0].ref]; ok {
			l.stack = append(l.stack, patch)
			continue
		}
		if !l.readsAhead {
			list = list[:1]
		}
		n, err := l.f.node(list)
		switch {
		case asDamage(err) != nil:
			l.err = fmt.Errorf("%s could be read a moment ago, so the device is failing: copy it to another one, "+
				"and salvage the copy: %w", l.f.dev.Name(), err)
		case err != nil:
			l.err = err
		case n.level > 0:
			l.stack = append(l.stack, n.children(list[0], l.want))
		default:
			return n
		}
	}
	return nil
}

// cursor is a [view.Tree]. It does not mark deletions as such, so that the merge returns them.
type cursor struct {
	*leaves
	items []view.Item
}

func (c *cursor) Advance(it *view.Item) bool {
	for len(c.items) == 0 {
		n := c.next()
		if n == nil {
			return false
		}
		c.items = n.items[n.search(&c.want.lo):]
	}
	*it, c.items = c.items[0], c.items[1:]
	return !c.want.hi.Less(&it.Key)
}

// eachOf calls fn for the items of one tree that have some keys.
func (f *forest) eachOf(t *tree, want span, fn func(*view.Item)) error {
	c := cursor{leaves: f.leavesOf(t, want)}
	for it := new(view.Item); c.Advance(it); {
		fn(it)
	}
	return c.err
}

// versions calls fn for the newest version of each item that has some keys, also if that is a
// deletion. The values stay valid, except those of totals. If it fails, fn may have seen versions
// that are not the newest.
func (f *forest) versions(want span, fn func(*view.Item) error) error {
	m := view.Merge{Unmerged: f.unmerged}
	cursors := make([]cursor, 0, 1+len(f.logs))
	for _, t := range append([]*tree{f.main}, f.logs...) {
		cursors = append(cursors, cursor{leaves: f.leavesOf(t, want)})
		m.Add(&cursors[len(cursors)-1], t.isInput)
	}
	for it := m.Next(); it != nil; it = m.Next() {
		if err := fn(it); err != nil {
			return err
		}
	}
	for _, c := range cursors {
		if c.err != nil {
			return c.err
		}
	}
	return nil
}

// each calls fn for the items that exist.
func (f *forest) each(want span, fn func(*view.Item)) error {
	return f.versions(want, func(it *view.Item) error {
		if it.Value != nil {
			fn(it)
		}
		return nil
	})
}
