// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"bytes"
	"context"
	"slices"

	"scoutfs/block"
	"scoutfs/format"
)

// differ finds the backrefs whose versions are not the same in two views. It walks all trees of
// both in key order, and passes over each block that both have. It holds one leaf of each tree.
//
// A log merge moves versions from tree to tree. They then appear in blocks of both sides, and
// cancel out.
type differ struct{ walks []*walk }

// walk is the rest of one tree.
type walk struct {
	v       *View
	side    int // 0 for the older view
	merging bool
	todo    []subtree // the first in key order is on top
	leaf    node
	items   []*format.BtreeItem // the rest of the backrefs in leaf; they come before todo
}

type subtree struct {
	child
	level int
	whole bool // all its items count
}

func newDiffer(older, newer *View) *differ {
	d := &differ{}
	for side, v := range []*View{older, newer} {
		for _, r := range v.trees {
			w := &walk{v: v, side: side, merging: r.merging}
			if r.Height > 0 {
				w.push(child{r.Ref, everything}, int(r.Height)-1)
			}
			d.walks = append(d.walks, w)
		}
	}
	return d
}

func (d *differ) close() {
	for _, w := range d.walks {
		w.dropLeaf()
	}
}

// next returns the next key whose current item may differ. ok is false at the end.
func (d *differ) next(ctx context.Context) (key format.Key, ok bool, err error) {
	for ctx.Err() == nil {
		d.walks = slices.DeleteFunc(d.walks, (*walk).finish)
		if len(d.walks) == 0 {
			return key, false, nil
		}
		first := slices.MinFunc(d.walks, (*walk).compare)
		if len(first.items) > 0 {
			if key = first.items[0].Key; !d.agreeOn(&key) {
				return key, true, nil
			}
		} else if !d.skipShared(first) {
			if err := first.descend(); err != nil {
				return key, false, err
			}
		}
	}
	return key, false, context.Cause(ctx)
}

// skipShared passes over the next block of w if the other view has come to it too.
func (d *differ) skipShared(w *walk) bool {
	for _, o := range d.walks {
		if o.side != w.side && len(o.todo) > 0 && o.top().ref == w.top().ref && o.top().whole && w.top().whole {
			o.pop()
			w.pop()
			return true
		}
	}
	return false
}

// agreeOn passes over the versions of a key, and reports whether the newest of both sides are
// equal. The shared blocks add the same versions to both, so the current items are equal then too.
func (d *differ) agreeOn(key *format.Key) bool {
	var newest [2]*format.BtreeItem
	var values [2][]byte
	for _, w := range d.walks {
		if len(w.items) == 0 || w.items[0].Key != *key {
			continue
		}
		if it := w.items[0]; newest[w.side] == nil || it.Seq > newest[w.side].Seq {
			newest[w.side], values[w.side] = it, w.leaf.value(it)
		}
		w.items = w.items[1:]
	}
	a, b := newest[0], newest[1]
	return a != nil && b != nil && a.Seq == b.Seq && a.Flags == b.Flags && bytes.Equal(values[0], values[1])
}

func (w *walk) top() *subtree { return &w.todo[len(w.todo)-1] }

func (w *walk) pop() subtree {
	s := *w.top()
	w.todo = w.todo[:len(w.todo)-1]
	return s
}

// place returns the least key that is left, and the level of its block or -1 for an item.
func (w *walk) place() (*format.Key, int) {
	if len(w.items) > 0 {
		return &w.items[0].Key, -1
	}
	return &w.top().Lo, w.top().level
}

// compare puts higher blocks first, so that the blocks below them can be found to be shared.
func (w *walk) compare(o *walk) int {
	key, level := w.place()
	otherKey, otherLevel := o.place()
	if c := key.Compare(otherKey); c != 0 {
		return c
	}
	return otherLevel - level
}

// finish frees the memory of a walk that has nothing left, and reports whether that is so.
func (w *walk) finish() bool {
	if len(w.items)+len(w.todo) > 0 {
		return false
	}
	w.dropLeaf()
	return true
}

func (w *walk) dropLeaf() {
	if w.leaf.buf != nil {
		block.FreeBuf(w.leaf.buf)
		w.leaf, w.items = node{}, nil
	}
}

// push adds a block, unless none of its keys matters.
func (w *walk) push(c child, level int) {
	some, all := !w.merging, !w.merging
	for _, s := range w.v.unmerged {
		some = some || !s.Hi.Less(&c.Lo) && !c.Hi.Less(&s.Lo)
		all = all || s.contains(&c.Lo) && s.contains(&c.Hi)
	}
	if some && hasBackrefs(&c.Span) {
		w.todo = append(w.todo, subtree{c, level, all})
	}
}

// hasBackrefs reports whether a range has room for a backref.
func hasBackrefs(s *Span) bool {
	if s.Lo.Zone != s.Hi.Zone || s.Lo.Zone != format.ZoneFS {
		return s.Lo.Zone <= format.ZoneFS && s.Hi.Zone >= format.ZoneFS
	}
	return s.Lo.First != s.Hi.First || s.Lo.Type <= format.TypeBackref && s.Hi.Type >= format.TypeBackref
}

// descend replaces the next block with what is in it.
func (w *walk) descend() error {
	s := w.pop()
	var bad *badBlock
	if s.level == 0 {
		bad = w.readLeaf(s.child)
	} else {
		var list []child
		list, bad = w.v.children(nil, s.child, s.level, nil)
		for _, c := range slices.Backward(list) {
			w.push(c, s.level-1)
		}
	}
	if bad != nil {
		return w.v.judge(bad, &bad.Lo)
	}
	return nil
}

func (w *walk) readLeaf(c child) *badBlock {
	w.dropLeaf()
	nodes := []node{{child: c}}
	w.v.read(nodes, make([]block.Op, 1))
	w.leaf = nodes[0]
	items, bad := w.v.parse(&w.leaf, 0, nil)
	w.items = slices.DeleteFunc(items, func(it *format.BtreeItem) bool {
		k := &it.Key
		return k.Zone != format.ZoneFS || k.Type != format.TypeBackref || w.merging && !w.v.unmerged.contains(k)
	})
	return bad
}
