// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"scoutfs/block"
	"scoutfs/format"
)

// HashKey is the leaf hash.
func HashKey(key *format.Key) uint32 { return key.LeafHash() }

// NewParent makes a block of a level from children and their greatest keys.
func (t *Tx) NewParent(level int, keys []format.Key, refs []format.BlockRef) (format.BlockRef, error) {
	var children []part
	for i := range keys {
		children = append(children, part{span{hi: keys[i]}, refs[i]})
	}
	return t.newPart(level, children)
}

// Spare returns the blocks that the transaction holds for later.
func (t *Tx) Spare() []format.Blkno { return t.spare }

// ReadLeaf calls fn for every item of the leaf that covers key, in ascending
// order, and returns the range of keys that the leaf covers: nothing else in the
// tree has a key in it. The Item and its value are only valid in fn, which must
// not change the tree. An empty tree covers all keys, without a call.
func ReadLeaf(
	c *block.Cache, root *format.BtreeRoot, key *format.Key, fn func(*Item),
) (start, end format.Key, err error) {
	s := span{hi: format.KeyMax}
	if empty, err := checkRoot(c, root); empty || err != nil {
		return s.lo, s.hi, err
	}
	b, err := findLeaf(c, root, key, &s)
	if err != nil {
		return format.Key{}, format.Key{}, err
	}
	if b == nil {
		return format.Key{}, format.Key{}, noChild(c, root.Ref, *key)
	}
	defer b.Release()
	n := nodeOf(b)
	if err := n.checkSpan(c, b.Ref(), &s); err != nil {
		return format.Key{}, format.Key{}, err
	}
	var it Item
	for slot := n.first(); slot != 0; slot = n.next(slot) {
		n.view(slot, &it)
		fn(&it)
	}
	return s.lo, s.hi, nil
}
