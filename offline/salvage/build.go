// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bytes"
	"slices"

	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/format"
)

// fillBytes is how full the new blocks get: below the share from which a change splits a block.
const fillBytes = 48 << 10

func itemBytes(it *view.Item) int { return format.BtreeItemSize + (len(it.Value)+7)&^7 }

// builder writes a btree from its items in ascending order, with memory for two blocks of each
// level.
type builder struct {
	w      *writer
	levels []pending
}

// pending are the items for the next blocks of a level.
type pending struct {
	items []view.Item
	bytes int
}

func (b *builder) add(level int, it view.Item) error {
	if level == len(b.levels) {
		b.levels = append(b.levels, pending{})
	}
	p := &b.levels[level]
	p.items, p.bytes = append(p.items, it), p.bytes+itemBytes(&it)
	if p.bytes < 2*b.w.fill[min(level, 1)] {
		return nil
	}
	return b.emit(level, b.w.fill[min(level, 1)])
}

// addBlock adds a finished block of a level, whose keys end at last.
func (b *builder) addBlock(level int, ref format.BlockRef, last format.Key) error {
	if level == len(b.levels) {
		b.levels = append(b.levels, pending{})
	}
	return b.add(level+1, view.Item{Key: last, Value: format.Bytes(&ref)})
}

// emit writes a block with the first items of a level, up to some bytes.
func (b *builder) emit(level, limit int) error {
	p := &b.levels[level]
	n, size := 0, 0
	for ; n < len(p.items) && size < limit; n++ {
		size += itemBytes(&p.items[n])
	}
	ref, err := b.w.writeNode(level, p.items[:n])
	if err != nil {
		return err
	}
	last := p.items[n-1].Key
	p.items, p.bytes = slices.Delete(p.items, 0, n), p.bytes-size
	return b.addBlock(level, ref, last)
}

// flush writes all pending items of a level, in blocks of about the same size.
func (b *builder) flush(level int) error {
	if level < len(b.levels) && b.levels[level].bytes > b.w.fill[min(level, 1)] {
		if err := b.emit(level, b.levels[level].bytes/2); err != nil {
			return err
		}
	}
	if level >= len(b.levels) || len(b.levels[level].items) == 0 {
		return nil
	}
	return b.emit(level, b.levels[level].bytes)
}

func (b *builder) finish() (format.BtreeRoot, error) {
	if err := b.flush(0); err != nil {
		return format.BtreeRoot{}, err
	}
	for level := 1; level < len(b.levels); level++ {
		items := b.levels[level].items
		if level == len(b.levels)-1 && len(items) == 1 {
			ref, _ := format.Load[format.BlockRef](items[0].Value)
			return format.BtreeRoot{Ref: ref, Height: uint8(level)}, nil
		}
		items[len(items)-1].Key = format.KeyMax // the right edge
		if err := b.flush(level); err != nil {
			return format.BtreeRoot{}, err
		}
	}
	return format.BtreeRoot{}, nil
}

// writeNode makes a block with some items. Package btree builds it as the only leaf of a tree. A
// parent has the same layout, without the hash table.
func (w *writer) writeNode(level int, items []view.Item) (format.BlockRef, error) {
	var root format.BtreeRoot
	var next btree.Item
	_, err := w.tx.PutItems(&root, func() (*btree.Item, bool) {
		if len(items) == 0 {
			return nil, false
		}
		next, items = btree.Item{Key: items[0].Key, Seq: items[0].Seq, Val: items[0].Value}, items[1:]
		return &next, true
	})
	if err != nil {
		return root.Ref, err
	}
	if level > 0 {
		b, err := w.tx.Cache.Read(root.Ref, btree.Kind)
		if err != nil {
			return root.Ref, err
		}
		h, _ := format.Load[format.BtreeBlock](b.Bytes())
		h.Level = uint8(level)
		copy(b.Bytes(), format.Bytes(&h))
		clear(b.Bytes()[format.BtreeHashOff:])
		b.Release()
	}
	return root.Ref, w.writeSome()
}

// sharer passes items to a builder. A leaf of the old tree whose items come unchanged becomes a
// leaf of the new tree, so a salvage writes little more than the parents.
type sharer struct {
	*builder
	old   *leaves
	leaf  *node // the next one that may be shared
	equal int   // how many items of leaf have arrived unchanged
}

func (s *sharer) put(it view.Item) error {
	if s.equal > 0 && !isSame(&s.leaf.items[s.equal], &it) {
		if err := s.giveUp(); err != nil {
			return err
		}
	}
	for s.equal == 0 && s.leaf != nil && (len(s.leaf.items) == 0 || s.leaf.items[0].Key.Less(&it.Key)) {
		s.leaf = s.old.next()
	}
	isSmall := len(s.levels) > 0 && s.levels[0].bytes > 0 && s.levels[0].bytes < s.w.fill[0]/3
	if s.equal == 0 && (s.leaf == nil || isSmall || !isSame(&s.leaf.items[0], &it)) {
		return s.add(0, it)
	}
	if s.equal++; s.equal < len(s.leaf.items) {
		return nil
	}
	if err := s.flush(0); err != nil {
		return err
	}
	s.equal = 0
	s.w.inUse.Add(uint64(s.leaf.ref.Blkno), 1)
	return s.addBlock(0, s.leaf.ref, it.Key)
}

// giveUp passes on the items that have come of the present leaf.
func (s *sharer) giveUp() error {
	for i := range s.equal {
		if err := s.add(0, s.leaf.items[i]); err != nil {
			return err
		}
	}
	s.equal = 0
	return nil
}

func isSame(old, it *view.Item) bool {
	return old.Key == it.Key && old.Seq == it.Seq && old.Value != nil && bytes.Equal(old.Value, it.Value)
}
