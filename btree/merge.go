// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"errors"
	"fmt"

	"scoutfs/block"
	"scoutfs/format"
)

// What log merging does with trees: work on a part of the filesystem tree, put
// the result back, free dead log trees. See doc/reference/format.md#log-merges.

// errRemain stops a merge whose root must not change its shape any more.
var errRemain = errors.New("btree: root of a subtree would change its shape")

// Subtree returns the part of a tree that one merge request works on: the level
// 1 block on the way to key as a tree of height 2, and the greatest key that
// it may hold. part is false if the tree is so low that it is returned whole.
func Subtree(
	c *block.Cache, root *format.BtreeRoot, key *format.Key,
) (sub format.BtreeRoot, end format.Key, part bool, err error) {
	if root.Height <= 2 {
		_, err := checkRoot(c, root)
		return *root, format.KeyMax, false, err
	}
	if _, err := checkRoot(c, root); err != nil {
		return sub, end, false, err
	}
	ref, s, err := partOf(c, root, key)
	return format.BtreeRoot{Ref: ref, Height: 2}, s.hi, err == nil, err
}

// partOf finds the level 1 block on the way to key, and its range of keys.
func partOf(c *block.Cache, root *format.BtreeRoot, key *format.Key) (ref format.BlockRef, s span, err error) {
	s.hi = format.KeyMax
	ref = root.Ref
	for level := int(root.Height) - 1; level > 1; level-- {
		b, err := readNode(c, ref, level)
		if err != nil {
			return ref, s, err
		}
		n := nodeOf(b)
		slot := n.ge(key)
		if slot == 0 {
			b.Release()
			return ref, s, noChild(c, ref, *key)
		}
		n.narrow(slot, &s)
		ref = *n.child(slot)
		b.Release()
	}
	return ref, s, nil
}

// CheckSplice returns the error with which [Tx.Splice] would refuse sub. It reads
// the blocks on the way and sub's first, but none below that.
func CheckSplice(c *block.Cache, root *format.BtreeRoot, key *format.Key, sub *format.BtreeRoot) error {
	if root.Height <= 2 {
		return checkWhole(c, sub)
	}
	if sub.Height != 2 {
		return corrupt(c, sub.Ref, "subtree of height %d", sub.Height)
	}
	_, s, err := partOf(c, root, key)
	if err != nil {
		return err
	}
	return checkPart(c, sub.Ref, &s)
}

// checkWhole looks at the first block of a tree that is to replace another.
func checkWhole(c *block.Cache, root *format.BtreeRoot) error {
	if empty, err := checkRoot(c, root); empty || err != nil {
		return err
	}
	b, err := readNode(c, root.Ref, int(root.Height)-1)
	if err != nil {
		return err
	}
	defer b.Release()
	n := nodeOf(b)
	if root.Height > 1 && n.item(n.last()).Key != format.KeyMax {
		return corrupt(c, root.Ref, "tree ends at %v", n.item(n.last()).Key)
	}
	return nil
}

// Splice replaces the part of the tree that [Subtree] returned for key by sub.
// It does not free the blocks of the old part: the merge that made sub did that.
func (t *Tx) Splice(root *format.BtreeRoot, key *format.Key, sub *format.BtreeRoot) error {
	if root.Height <= 2 {
		if err := checkWhole(t.Cache, sub); err != nil {
			return err
		}
		*root = *sub
		return nil
	}
	if _, err := checkRoot(t.Cache, root); err != nil {
		return err
	}
	if sub.Height != 2 {
		return corrupt(t.Cache, sub.Ref, "subtree of height %d", sub.Height)
	}
	var par *block.Block
	s := span{hi: format.KeyMax}
	ref := &root.Ref
	for level := int(root.Height) - 1; level > 1; level-- {
		b, err := t.dirty(ref, level, &s)
		if par != nil {
			par.Release()
		}
		par = b
		if err != nil {
			return err
		}
		n := nodeOf(b)
		slot := n.ge(key)
		if slot == 0 {
			b.Release()
			return noChild(t.Cache, b.Ref(), *key)
		}
		n.narrow(slot, &s)
		ref = n.child(slot)
	}
	defer par.Release()
	if err := checkPart(t.Cache, sub.Ref, &s); err != nil {
		return err
	}
	*ref = sub.Ref
	return nil
}

// checkPart looks at a level 1 block that is to have the place s in a tree.
func checkPart(c *block.Cache, sub format.BlockRef, s *span) error {
	b, err := readNode(c, sub, 1)
	if err != nil {
		return err
	}
	defer b.Release()
	n := nodeOf(b)
	if err := n.checkSpan(c, sub, s); err != nil {
		return err
	}
	if last := n.item(n.last()).Key; last != s.hi {
		return corrupt(c, sub, "subtree ends at %v instead of %v", last, s.hi)
	}
	return nil
}

// MergeOptions configure [Tx.MergeItems].
type MergeOptions struct {
	// Subtree: the root is a part of a taller tree, see [Subtree], and must
	// neither be split nor joined.
	Subtree bool
	// Stop is called before each leaf. It returns true to end the merge, for example
	// because of the number of dirty or free blocks. nil never ends it.
	Stop func() bool
	// Counts, if not nil, is increased.
	Counts *MergeCounts
}

// MergeCounts is what [Tx.MergeItems] has done.
type MergeCounts struct {
	Walks    int64 // descents from the root to a leaf
	Inserts  int64 // items that are new to the tree
	Updates  int64 // items that replaced one
	Deletes  int64 // items removed by a deletion
	Combined int64 // totals that were changed
	Null     int64 // changed totals that were removed because they became zero
}

// MergeItems applies items of log trees to the filesystem tree, in the order in
// which next returns them, which should be that of ascending keys. A deletion item
// removes the item of its key; any other item inserts one, or replaces its value, seq
// and flags. An item of zone 12 is added to an existing one, which is removed if it
// becomes zero and else gets the item's seq. An item's memory must stay valid until the
// next call of next.
//
// done is false if it had to stop, as o says; remain is then the key of the
// last item that next returned, which was not merged. On an error all
// items before that one are merged. The tree may be left as one empty leaf.
func (t *Tx) MergeItems(
	root *format.BtreeRoot, o MergeOptions, next func() (it *Item, ok bool),
) (remain format.Key, done bool, err error) {
	if o.Subtree && root.Height != 2 {
		return remain, false, fmt.Errorf("btree: subtree of height %d: %w", root.Height, ErrInvalid)
	}
	if o.Counts == nil {
		o.Counts = new(MergeCounts)
	}
	m := merger{t: t, root: root, o: o}
	defer m.leave()
	for it, ok := next(); ok; it, ok = next() {
		err := m.merge(it)
		if errors.Is(err, errRemain) {
			return it.Key, false, nil
		}
		if err != nil {
			return it.Key, false, err
		}
	}
	return format.Key{}, true, nil
}

// merger is one MergeItems.
type merger struct {
	putter
	o     MergeOptions
	alone bool // the current leaf is too empty, and has no sibling to be joined with
}

// merge applies one item.
func (m *merger) merge(it *Item) error {
	isDelta, err := checkItem(it)
	if err != nil {
		return err
	}
	if !m.fits(it) {
		if err := m.seek(it); err != nil {
			return err
		}
	}
	m.last = it.Key
	n := nodeOf(m.leaf)
	bucket := home(&it.Key)
	slot := n.findFrom(&it.Key, bucket)
	switch {
	case slot == 0 && it.Deletion():
	case slot == 0:
		m.create(n, bucket, it)
		m.o.Counts.Inserts++
	case it.Deletion():
		m.remove(n, slot)
		m.o.Counts.Deletes++
	case isDelta:
		return m.total(n, slot, it)
	default:
		n.replace(slot, it)
		m.o.Counts.Updates++
	}
	return nil
}

// fits reports whether the current leaf covers the item's key, has room for the item, and
// is not so empty that it has to be joined first.
func (m *merger) fits(it *Item) bool {
	if !m.covers(&it.Key) {
		return false
	}
	return (m.alone || !m.isLow()) && nodeOf(m.leaf).makeRoom(m.t.Cache, len(it.Val))
}

func (m *merger) isLow() bool {
	return m.root.Height > 1 && int(nodeOf(m.leaf).hdr().TotalItemBytes) < format.BtreeLowWater
}

// seek sets leaf to the leaf that covers the item.
func (m *merger) seek(it *Item) (err error) {
	m.leave()
	if m.o.Stop != nil && m.o.Stop() {
		return errRemain
	}
	m.o.Counts.Walks++
	empty, err := checkRoot(m.t.Cache, m.root)
	if err != nil {
		return err
	}
	m.lo = it.Key
	w := intent{room: len(it.Val), join: true, around: true, fixed: m.o.Subtree, bulk: true, prev: m.last}
	if empty {
		m.leaf, m.hi, err = m.t.leafFor(m.root, &it.Key, w)
		return err
	}
	m.leaf, m.hi, err = m.t.descend(m.root, &it.Key, w)
	m.alone = err == nil && m.isLow()
	return err
}

// total adds a difference to an absolute total.
func (m *merger) total(n *node, slot uint16, it *Item) error {
	old := n.item(slot)
	if err := m.add(n, old, it); err != nil {
		return err
	}
	m.o.Counts.Combined++
	if *format.Overlay[format.Totl](n.val(old)) == (format.Totl{}) {
		m.remove(n, slot)
		m.o.Counts.Null++
		return nil
	}
	old.Seq = it.Seq
	return nil
}

// FreeTree frees the blocks of a dead tree from left to right, without reading its
// leaves. key is the position, which starts with the zero key and is advanced. FreeTree
// frees budget blocks at most, which must be at least the tree's height; done reports
// whether all are freed. The tree must not be used any more. After an error the
// transaction must be abandoned, because blocks may be lost otherwise.
func (t *Tx) FreeTree(root *format.BtreeRoot, key *format.Key, budget int) (done bool, err error) {
	if empty, err := checkRoot(t.Cache, root); empty || err != nil {
		return err == nil, err
	}
	for budget >= int(root.Height) {
		f := freeing{t: t, root: root, key: key, budget: budget}
		if done, err = f.run(); done || err != nil {
			return done, err
		}
		budget = f.budget
	}
	return false, nil
}

// freeing is FreeTree for the leaves of one level 1 block.
type freeing struct {
	t      *Tx
	root   *format.BtreeRoot
	key    *format.Key
	budget int

	path [format.MaxHeight]format.BlockRef // parents of the current leaf, by level
	last [format.MaxHeight]bool            // the way to the leaf leads through the parent's last child
}

func (f *freeing) run() (done bool, err error) {
	if f.root.Height == 1 {
		return true, f.free(f.root.Ref)
	}
	ref := f.root.Ref
	for level := int(f.root.Height) - 1; ; level-- {
		b, err := readNode(f.t.Cache, ref, level)
		if err != nil {
			return false, err
		}
		n := nodeOf(b)
		slot := n.ge(f.key)
		if slot == 0 {
			b.Release()
			return false, noChild(f.t.Cache, ref, *f.key)
		}
		f.path[level], f.last[level] = ref, n.next(slot) == 0
		if level == 1 {
			defer b.Release()
			return f.leaves(n, slot)
		}
		ref = *n.child(slot)
		b.Release()
	}
}

// leaves frees the leaves from slot on while the budget is enough.
func (f *freeing) leaves(n *node, slot uint16) (done bool, err error) {
	for ; slot != 0; slot = n.next(slot) {
		if f.budget < int(f.root.Height) {
			return false, nil
		}
		if err := f.free(*n.child(slot)); err != nil {
			return false, err
		}
		*f.key = n.item(slot).Key.Inc()
	}
	f.last[1] = true
	for level := 1; f.last[level]; level++ {
		if err := f.free(f.path[level]); err != nil {
			return false, err
		}
		if level == int(f.root.Height)-1 {
			return true, nil
		}
	}
	return false, nil
}

func (f *freeing) free(ref format.BlockRef) error {
	f.budget--
	if err := f.t.Alloc.FreeBlock(ref.Blkno); err != nil {
		return fmt.Errorf("btree: free block %d: %w", ref.Blkno, err)
	}
	return nil
}
