// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"errors"
	"syscall"

	"scoutfs/block"
	"scoutfs/format"
)

// Lost is a block of a tree that cannot be read. See
// doc/reference/protocol.md#merges-beside-damage.
type Lost struct {
	Ref        format.BlockRef
	Level      int
	Start, End format.Key // the keys that its parents assign to it, inclusive
	Err        error
}

// unreadable reports whether err is about a block's bytes or the device below it.
func unreadable(err error) bool { return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ESTALE) }

// WalkAround is [Walk] for a tree that may be damaged. It calls lost for each block that fails four
// reads, and continues behind that block. An error of either function stops the walk. A block is
// also lost if it was reused, so the caller has to know that root is current.
func WalkAround(
	c *block.Cache, root *format.BtreeRoot, from, to *format.Key, fn func(*Item) error, lost func(Lost) error,
) error {
	if empty, err := checkRoot(c, root); empty || err != nil {
		return err
	}
	w := detour{c: c, from: from, to: to, fn: fn, lost: lost}
	return w.visit(root.Ref, int(root.Height)-1, span{hi: format.KeyMax})
}

// detour is one WalkAround.
type detour struct {
	c        *block.Cache
	from, to *format.Key
	fn       func(*Item) error
	lost     func(Lost) error
}

func (w *detour) visit(ref format.BlockRef, level int, s span) error {
	b, err := readPatiently(w.c, ref, level, &s)
	if unreadable(err) {
		return w.lost(Lost{Ref: ref, Level: level, Start: s.lo, End: s.hi, Err: err})
	}
	if err != nil {
		return err
	}
	defer b.Release()
	n := nodeOf(b)
	var it Item
	for slot := n.ge(w.from); slot != 0 && err == nil; slot = n.next(slot) {
		if level == 0 {
			n.view(slot, &it)
			if w.to.Less(&it.Key) {
				break
			}
			err = w.fn(&it)
			continue
		}
		child := s
		n.narrow(slot, &child)
		if w.to.Less(&child.lo) {
			break
		}
		err = w.visit(*n.child(slot), level-1, child)
	}
	return err
}

// lostReads is how many reads of a block must fail, so that a path that fails now and then does not
// pass for damage.
const lostReads = 4

// readPatiently is readNode for a block whose keys must be in s. It repeats a read that fails.
func readPatiently(c *block.Cache, ref format.BlockRef, level int, s *span) (*block.Block, error) {
	b, err := readNode(c, ref, level)
	for n := 1; n < lostReads && unreadable(err); n++ {
		b, err = readNode(c, ref, level)
	}
	if err != nil {
		return nil, err
	}
	if err := nodeOf(b).checkSpan(c, ref, s); err != nil {
		b.Release()
		return nil, err
	}
	return b, nil
}

// Detach moves a lost block from a tree to a new one, which it returns. Empty leaves take the
// block's place in the old tree, and cover all other keys in the new one. So reads of the new tree
// fail for the same keys as those of the old tree did. Detach does not read the block.
//
// It allocates at most root.Height + 6<<l.Level blocks. After an error the transaction must be
// abandoned.
func (t *Tx) Detach(root *format.BtreeRoot, l *Lost) (own format.BtreeRoot, err error) {
	if root.Ref == l.Ref {
		own, *root = *root, format.BtreeRoot{}
		return own, nil
	}
	ref, s := &root.Ref, span{hi: format.KeyMax}
	for level := int(root.Height) - 1; level > l.Level; level-- {
		b, err := t.dirty(ref, level, &s)
		if err != nil {
			return own, err
		}
		defer b.Release()
		n := nodeOf(b)
		slot := n.ge(&l.Start)
		if slot == 0 {
			return own, noChild(t.Cache, b.Ref(), l.Start)
		}
		n.narrow(slot, &s)
		ref = n.child(slot)
	}
	if *ref != l.Ref {
		return own, ErrNotFound
	}
	if *ref, err = t.emptyPart(l.Level, s); err != nil {
		return own, err
	}
	children := []part{{s, l.Ref}}
	if s.lo != (format.Key{}) {
		children = append(children, part{hi: s.lo.Dec()})
	}
	if s.hi != format.KeyMax {
		children = append(children, part{lo: s.hi.Inc(), hi: format.KeyMax})
	}
	own.Height = uint8(l.Level + 2)
	own.Ref, err = t.newPart(l.Level+1, children)
	return own, err
}

// part is a child of a block that is to be made. Without a reference it is to be empty.
type part struct {
	span
	ref format.BlockRef
}

// emptyPart makes a block of a level that has no items below it. Each parent gets two children,
// which the format demands.
func (t *Tx) emptyPart(level int, s span) (format.BlockRef, error) {
	if level == 0 {
		return t.newPart(0, nil)
	}
	mid := s.lo
	for range 1<<(level-1) - 1 { // a key for each leaf on the left
		mid = mid.Inc()
	}
	return t.newPart(level, []part{{span: span{s.lo, mid}}, {span: span{mid.Inc(), s.hi}}})
}

func (t *Tx) newPart(level int, children []part) (format.BlockRef, error) {
	blkno, err := t.alloc()
	if err != nil {
		return format.BlockRef{}, err
	}
	b := t.newNode(blkno, uint8(level))
	defer b.Release()
	for _, c := range children {
		if c.ref.IsNull() {
			if c.ref, err = t.emptyPart(level-1, c.span); err != nil {
				return format.BlockRef{}, err
			}
		}
		nodeOf(b).create(&c.hi, 0, 0, format.Bytes(&c.ref))
	}
	return b.Ref(), nil
}

// readableSibling returns the sibling to join cur with: the one before it, or else the one after
// it. If the intent allows that, it passes over a sibling that cannot be read. slot is 0 if there
// is none, and then err says why.
func (d *descent) readableSibling() (slot uint16, isLeft bool, err error) {
	p := nodeOf(d.par)
	for i, slot := range [...]uint16{p.prev(d.slot), p.next(d.slot)} {
		if slot == 0 {
			continue
		}
		if !d.around {
			return slot, i == 0, nil
		}
		var b *block.Block
		b, err = readPatiently(d.t.Cache, *p.child(slot), int(nodeOf(d.cur).hdr().Level), &span{hi: format.KeyMax})
		if err == nil {
			b.Release()
			return slot, i == 0, nil
		}
		if !unreadable(err) {
			break
		}
	}
	return 0, false, err
}
