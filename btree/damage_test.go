// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree_test

import (
	"slices"
	"testing"

	"scoutfs/btree"
	"scoutfs/btree/btreetest"
	"scoutfs/format"
)

// threeLevels makes a tree with three parents of three leaves. Leaf n has the key 10n+5, and ends
// at 10n+9.
func threeLevels(e *env) {
	parent := func(level int, keys []format.Key, refs []format.BlockRef) format.BlockRef {
		ref, err := e.tx.NewParent(level, keys, refs)
		e.must(err)
		return ref
	}
	var ends, tops []format.Key
	var leaves, parents []format.BlockRef
	for n := range 9 {
		var leaf format.BtreeRoot
		e.must(e.tx.Insert(&leaf, key(10*n+5), nil))
		ends, leaves = append(ends, *key(10*n + 9)), append(leaves, leaf.Ref)
	}
	ends[8] = format.KeyMax
	for n := 0; n < 9; n += 3 {
		tops, parents = append(tops, ends[n+2]), append(parents, parent(1, ends[n:n+3], leaves[n:n+3]))
	}
	e.root = format.BtreeRoot{Ref: parent(2, tops, parents), Height: 3}
	e.commit()
}

func (e *env) walkAround(root *format.BtreeRoot) (keys []format.Key, lost []btree.Lost) {
	e.must(btree.WalkAround(e.cache, root, &format.Key{}, &format.KeyMax,
		func(it *btree.Item) error { keys = append(keys, it.Key); return nil },
		func(l btree.Lost) error { lost = append(lost, l); return nil }))
	for i := range lost {
		lost[i].Err = nil
	}
	return keys, lost
}

func TestDetachEachBlock(t *testing.T) {
	for at := range 13 {
		e := newEnv(t)
		threeLevels(e)
		var refs []format.BlockRef
		e.must(btreetest.Blocks(e.cache, &e.root, func(ref format.BlockRef, _ int) error {
			refs = append(refs, ref)
			return nil
		}))
		flip := func() {
			e.disk.Corrupt(int64(refs[at].Blkno)<<format.LargeShift+100, 4)
			e.reopen()
		}
		flip()
		keys, lost := e.walkAround(&e.root)
		if len(lost) != 1 || lost[0].Ref != refs[at] || len(keys) != []int{8, 6, 0}[lost[0].Level] {
			t.Fatalf("block %d: %d keys, lost are %+v", at, len(keys), lost)
		}
		own, err := e.tx.Detach(&e.root, &lost[0])
		e.must(err)
		e.commit()
		if left, still := e.walkAround(&e.root); !slices.Equal(left, keys) || len(still) > 0 {
			t.Errorf("block %d: the old tree has %v and lacks %+v", at, left, still)
		}
		if more, moved := e.walkAround(&own); len(more) > 0 || !slices.Equal(moved, lost) {
			t.Errorf("block %d: the new tree has %v and lacks %+v, want %+v", at, more, moved, lost)
		}
		flip()
		items, blocks := 0, 0
		for _, root := range []*format.BtreeRoot{&e.root, &own} {
			e.must(btreetest.Check(e.cache, root, btreetest.CheckOptions{
				Block: func(format.BlockRef, int) error { blocks++; return nil },
				Item:  func(*btree.Item) error { items++; return nil },
			}))
		}
		if items != 9 || blocks != len(e.alloc.live) {
			t.Errorf("block %d: both trees have %d items in %d of %d blocks", at, items, blocks, len(e.alloc.live))
		}
	}
}

// Each parent of this tree is too empty, so a join must pass over the damaged one.
func TestRebalanceBesideDamagedParent(t *testing.T) {
	e := newEnv(t)
	threeLevels(e)
	first, _, _, err := btree.Subtree(e.cache, &e.root, key(0))
	e.must(err)
	e.disk.Corrupt(int64(first.Ref.Blkno)<<format.LargeShift+100, 4)
	e.reopen()
	if err := e.tx.Rebalance(&e.root, key(45)); err == nil {
		t.Error("a parent stays too empty without an error")
	}
	_, end, _, err := btree.Subtree(e.cache, &e.root, key(45))
	if keys, _ := e.walkAround(&e.root); err != nil || end != format.KeyMax || len(keys) != 6 {
		t.Errorf("the joined parent ends at %v, and %d keys are left: %v", end, len(keys), err)
	}
}
