// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package view

import (
	"slices"

	"scoutfs/format"
)

// Item is one version of an item.
type Item struct {
	Key     format.Key
	Seq     uint64
	Deleted bool
	Value   []byte // valid until the reader moves on

	bad *badBlock // no item: the tree's items from Key on cannot be read
}

// Span is a range of keys that includes both ends.
type Span struct{ Lo, Hi format.Key }

var everything = Span{Hi: format.KeyMax}

func (s *Span) contains(k *format.Key) bool { return !k.Less(&s.Lo) && !s.Hi.Less(k) }

// Spans are ranges of keys, in any order.
type Spans []Span

func (l Spans) contains(k *format.Key) bool {
	return slices.ContainsFunc(l, func(s Span) bool { return s.contains(k) })
}

// Unmerged returns the keys of a completion that are still to be merged. inPlace reports whether
// the completion's tree is a part of fs_root already. See doc/reference/format.md#log-merges.
func Unmerged(c *format.MergeComplete, inPlace func() bool) (_ Span, ok bool) {
	ownsBlocks := !c.MetaAvail.Ref.IsNull() || !c.MetaFreed.Ref.IsNull()
	if ownsBlocks && !inPlace() {
		return Span{c.Start, c.End}, true
	}
	return Span{c.Remain, c.End}, c.Flags&format.MergeCompleteRemain != 0
}

// Tree yields the items of fs_root or of one log tree, in ascending order.
type Tree interface {
	// Advance stores the next item in it, and returns false at the end.
	Advance(it *Item) bool
}

// input is a tree with its next item.
type input struct {
	Item
	tree    Tree
	merging bool
}

// Merge finds the current version of each item among several trees.
// See doc/reference/format.md#item-versions.
type Merge struct {
	// Unmerged has the keys that the running log merge has not brought to fs_root yet. Its inputs
	// count only there. Elsewhere the inputs that remain while the merge deletes them one by one
	// would bring back old values.
	Unmerged Spans

	heap []*input   // the smallest key is on top, and its newest version first
	used bool       // the top was looked at, and has to advance
	last format.Key // the greatest key that is decided, if any
	any  bool
	sum  Item
	totl format.Totl // the value of sum
}

// Add adds a tree. merging says that it is an input of the running log merge.
func (m *Merge) Add(t Tree, merging bool) {
	in := &input{tree: t, merging: merging}
	if t.Advance(&in.Item) {
		m.push(in)
	}
}

// Next returns the next current item, or nil at the end. The item is valid until the next call. A
// total has the sum of all trees as its value, even if that is zero.
func (m *Merge) Next() *Item { return m.next(&format.KeyMax) }

// next is Next for the keys up to hi. It stays at a block that cannot be read, and returns it.
func (m *Merge) next(hi *format.Key) *Item {
	for {
		top := m.top()
		if top == nil || hi.Less(&top.Key) {
			return nil
		}
		if top.bad != nil {
			return &top.Item
		}
		m.used = true
		if m.any && top.Key == m.last || !m.counts(top) {
			continue
		}
		m.last, m.any = top.Key, true
		if top.Key.Zone == format.ZoneTotl {
			return m.total()
		}
		if !top.Deleted {
			return &top.Item
		}
	}
}

func (m *Merge) counts(in *input) bool { return !in.merging || m.Unmerged.contains(&in.Key) }

// total adds up the values that the trees have for the key on top.
func (m *Merge) total() *Item {
	m.totl = format.Totl{}
	for in := m.heap[0]; in != nil && in.Key == m.last; in = m.top() {
		m.used = true
		if v, ok := format.Load[format.Totl](in.Value); ok && !in.Deleted && m.counts(in) {
			m.totl.Total += v.Total
			m.totl.Count += v.Count
		}
	}
	m.sum = Item{Key: m.last, Value: format.Bytes(&m.totl)}
	return &m.sum
}

// top returns the input with the first item that was not looked at, or nil.
func (m *Merge) top() *input {
	if m.used {
		m.used = false
		in := m.heap[0]
		m.moved(in.tree.Advance(&in.Item))
	}
	if len(m.heap) == 0 {
		return nil
	}
	return m.heap[0]
}

func (a *input) before(b *input) bool {
	if c := a.Key.Compare(&b.Key); c != 0 {
		return c < 0
	}
	return a.Seq > b.Seq
}

func (m *Merge) push(in *input) {
	m.heap = append(m.heap, in)
	h := m.heap
	for i := len(h) - 1; i > 0 && h[i].before(h[(i-1)/2]); i = (i - 1) / 2 {
		h[i], h[(i-1)/2] = h[(i-1)/2], h[i]
	}
}

// moved restores the heap after its top has got another item, or has ended.
func (m *Merge) moved(more bool) {
	if !more {
		end := len(m.heap) - 1
		m.heap[0], m.heap = m.heap[end], m.heap[:end]
	}
	for h, i := m.heap, 0; 2*i+1 < len(h); {
		c := 2*i + 1
		if c+1 < len(h) && h[c+1].before(h[c]) {
			c++
		}
		if !h[c].before(h[i]) {
			return
		}
		h[i], h[c], i = h[c], h[i], c
	}
}
