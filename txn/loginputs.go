// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"context"
	"errors"
	"runtime"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// inputBudget is how many bytes of values all inputs of a merge may have in
// memory, unless there are so many that each has only minInput.
const (
	inputBudget = 4 << 20
	maxInput    = 1 << 20
	minInput    = 1 << 10
	itemShare   = 64 // one item for so many bytes of values
)

// logInputs are the items of several log trees in a range of keys, in ascending
// order and one for each key: the one with the greatest seq, or the sum of all
// differences of a total, with the greatest of their seqs. Sums of zero are left
// out. See doc/reference/protocol.md#merge-work.
//
// It copies items from the trees a piece at a time, so that it needs only a few blocks in
// memory at once, whatever the number and size of the trees.
type logInputs struct {
	cache *block.Cache
	end   format.Key
	heap  []*logInput // inputs with items in memory, the one with the least key first
	dry   []*logInput // inputs that need another read

	dropped  int64 // older versions
	combined int64 // differences added to another one
	null     int64 // sums of zero
}

// logInput is one log tree.
type logInput struct {
	root  format.BtreeRoot
	from  format.Key // the key at which the next piece begins
	share int        // bytes of values in a piece
	items []btree.Item
	vals  []byte
	at    int  // items before it are used
	more  bool // the tree has items beyond
}

func (in *logInput) head() *btree.Item { return &in.items[in.at] }

func newLogInputs(c *block.Cache, roots []format.BtreeRoot, start, end *format.Key) *logInputs {
	m := &logInputs{cache: c, end: *end}
	for _, root := range roots {
		share := min(max(inputBudget/len(roots), minInput), maxInput)
		m.dry = append(m.dry, &logInput{root: root, from: *start, share: share})
	}
	return m
}

// window appends to out[:0] the next items in key order, as far as they are known
// without another read of a tree. They are valid until the next call. None means that
// there are no more. It fails when ctx is done.
func (m *logInputs) window(ctx context.Context, out []*btree.Item) ([]*btree.Item, error) {
	out = out[:0]
	for len(out) == 0 {
		if err := m.fill(ctx); err != nil {
			return nil, err
		}
		if len(m.heap) == 0 {
			return out, nil
		}
		for len(m.dry) == 0 && len(m.heap) > 0 {
			if it := m.next(); it != nil {
				out = append(out, it)
			}
			if len(out)%yieldItems == 0 {
				runtime.Gosched()
			}
		}
	}
	return out, nil
}

// fill reads on where all items in memory are used.
func (m *logInputs) fill(ctx context.Context) error {
	for len(m.dry) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		last := len(m.dry) - 1
		in := m.dry[last]
		if err := in.read(m.cache, &m.end); err != nil {
			return err
		}
		m.dry = m.dry[:last]
		if len(in.items) > 0 {
			m.push(in)
		}
		runtime.Gosched()
	}
	return nil
}

// errFull ends the reading of a piece.
var errFull = errors.New("txn: piece of a log tree is full")

// read copies the next piece.
func (in *logInput) read(c *block.Cache, end *format.Key) error {
	in.items, in.vals, in.at = in.items[:0], in.vals[:0], 0
	err := btree.Walk(c, &in.root, &in.from, end, func(it *btree.Item) error {
		if len(in.vals)+len(it.Val) > in.share || len(in.items) > in.share/itemShare {
			return errFull
		}
		at := len(in.vals)
		in.vals = append(in.vals, it.Val...)
		in.items = append(in.items, btree.Item{
			Key: it.Key, Seq: it.Seq, Flags: it.Flags, Val: in.vals[at:len(in.vals):len(in.vals)],
		})
		return nil
	})
	if in.more = err == errFull; in.more {
		in.from = in.items[len(in.items)-1].Key.Inc()
		return nil
	}
	return err
}

// next takes all versions of the least key and returns the resulting item, or nil if there
// is none.
func (m *logInputs) next() *btree.Item {
	it := m.take()
	for len(m.heap) > 0 && m.heap[0].head().Key == it.Key {
		it = m.combine(it, m.take())
	}
	if isDelta(it) && [deltaSize]byte(it.Val) == [deltaSize]byte{} {
		m.null++
		return nil
	}
	return it
}

const deltaSize = 16

// isDelta reports whether an item of a log tree is a difference of a total. One of
// another size is damaged; btree.MergeItems detects that.
func isDelta(it *btree.Item) bool {
	return it.Key.Zone == format.ZoneTotl && !it.Deletion() && len(it.Val) == deltaSize
}

// combine makes one of two versions of an item.
func (m *logInputs) combine(a, b *btree.Item) *btree.Item {
	if isDelta(a) && isDelta(b) {
		addTotal(a.Val, b.Val)
		a.Seq = max(a.Seq, b.Seq)
		m.combined++
		return a
	}
	m.dropped++
	if b.Seq > a.Seq {
		return b
	}
	return a
}

// take returns the item with the least key and moves its tree on.
func (m *logInputs) take() *btree.Item {
	in := m.heap[0]
	it := in.head()
	if in.at++; in.at < len(in.items) {
		m.sink()
		return it
	}
	last := len(m.heap) - 1
	m.heap[0] = m.heap[last]
	m.heap[last] = nil
	m.heap = m.heap[:last]
	m.sink()
	if in.more {
		m.dry = append(m.dry, in)
	}
	return it
}

// push adds a tree to the heap.
func (m *logInputs) push(in *logInput) {
	m.heap = append(m.heap, in)
	h := m.heap
	for i := len(h) - 1; i > 0; {
		up := (i - 1) / 2
		if !h[i].head().Key.Less(&h[up].head().Key) {
			return
		}
		h[i], h[up] = h[up], h[i]
		i = up
	}
}

// sink moves the first tree to where its key belongs.
func (m *logInputs) sink() {
	h := m.heap
	for i := 0; ; {
		least := 2*i + 1
		if least >= len(h) {
			return
		}
		if r := least + 1; r < len(h) && h[r].head().Key.Less(&h[least].head().Key) {
			least = r
		}
		if !h[least].head().Key.Less(&h[i].head().Key) {
			return
		}
		h[i], h[least] = h[least], h[i]
		i = least
	}
}
