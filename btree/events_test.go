// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree_test

import (
	"syscall"
	"testing"

	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// twoLeaves returns a tree that has just had its first split, and the number of its items.
func twoLeaves(t *testing.T) (e *env, items int) {
	for e = newEnv(t); e.root.Height < 2; items++ {
		e.must(e.tx.Insert(&e.root, key(items), value(items, format.MaxValue)))
	}
	return e, items
}

func TestEvents(t *testing.T) {
	e, items := twoLeaves(t)
	e.must(e.tx.Update(&e.root, key(0), nil))
	e.must(e.tx.Force(&e.root, key(1), nil))
	e.must(e.tx.Dirty(&e.root, key(2))) // it looks the item up first
	_, err := btree.Next(e.cache, &e.root, key(0), nil)
	e.must(err)
	_, err = btree.Prev(e.cache, &e.root, key(0), nil)
	e.must(err)
	testenv.WantCounts(t, e.cache.Events().Values(), map[string]uint64{
		"BtreeInsert": uint64(items), "BtreeUpdate": 1, "BtreeForce": 1, "BtreeDirty": 1, "BtreeLookup": 1,
		"BtreeNext": 1, "BtreePrev": 1, "BtreeSplit": 1, "BtreeWalkRestart": 1, "BtreeJoin": 0,
		"BtreeWalk": uint64(items) - 1 + 6, // the first item needs no descent
	})
	for i := range items {
		e.must(e.tx.Delete(&e.root, key(i)))
	}
	got := e.cache.Events().Values()
	if got["BtreeDelete"] != uint64(items) || got["BtreeJoin"] == 0 || got["BtreeWalkRestart"] != 1+got["BtreeJoin"] {
		t.Errorf("after all items were deleted: %v", got)
	}
}

func TestCompactionEvent(t *testing.T) {
	e := newEnv(t)
	for i := range 200 { // each value takes new room, and 200 of them exceed a block
		e.must(e.tx.Force(&e.root, key(i%2), nil))
		e.must(e.tx.Force(&e.root, key(i%2), value(i, format.MaxValue)))
	}
	if got := e.cache.Events().Values(); got["BtreeCompactValues"] == 0 || got["BtreeSplit"] != 0 {
		t.Errorf("events: %v", got)
	}
}

func TestCorruptionEvents(t *testing.T) {
	e, _ := twoLeaves(t)
	tooLow := format.BtreeRoot{Ref: e.root.Ref, Height: 1}
	_, err := btree.Lookup(e.cache, &tooLow, key(0), nil)
	wantErr(t, err, syscall.EIO)
	wantErr(t, btree.Walk(e.cache, &tooLow, key(0), key(9), func(*btree.Item) error { return nil }), syscall.EIO)

	b, err := e.cache.Read(e.root.Ref, btree.Kind)
	e.must(err)
	defer b.Release()
	first := format.Overlay[format.BtreeItem](b.Bytes()[format.Size[format.BtreeBlock]():])
	first.Key = *key(1000) // it was the greatest key of all
	_, err = btree.Lookup(e.cache, &e.root, key(1001), nil)
	wantErr(t, err, syscall.EIO)
	testenv.WantCounts(t, e.cache.Events().Values(), map[string]uint64{
		"CorruptBtreeBlockLevel": 2, "CorruptBtreeNoChildRef": 1,
	})
}
