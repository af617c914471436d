// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"testing"
	"time"

	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// TestProperty47_RangesAreChosenByTheirWholeKey stores ranges whose starts differ only in their
// zones.
func TestProperty47_RangesAreChosenByTheirWholeKey(t *testing.T) {
	s := startFresh(t)
	var list []format.MergeRange
	starts := []format.Key{
		{Zone: format.ZoneXattrIndex, First: 5, Second: 6, Third: 7, Fourth: 1},
		{Zone: format.ZoneTotl, First: 5, Second: 6, Third: 7, Fourth: 1}, // behind the total 5.6.7
		{Zone: format.ZoneXattrIndex, First: 5, Second: 6, Third: 7},
		{Zone: format.ZoneTotl, First: 5, Second: 6, Third: 7},
	}
	check(t, s.store.Update(t.Context(), func(h *store.Hold) (err error) {
		e := treeEdit{h: h}
		for _, start := range starts {
			e.insertRange(&s.store.Super().LogMerge, start, start)
		}
		if err := e.end(); err != nil {
			return err
		}
		list, err = mergeItems[format.MergeRange](h, format.Key{Zone: format.ZoneMergeRange})
		return err
	}))
	got := map[format.Key]format.Key{} // start by end
	for _, r := range list {
		got[r.End] = r.Start
	}
	total := starts[3]
	for _, start := range starts {
		is, ok := got[start]
		switch {
		case !ok || is.Zone != start.Zone:
			t.Errorf("range from %v is stored from %v", start, is)
		case start == starts[1] && !total.Less(&is):
			t.Errorf("range behind total %v is stored from %v", total, is)
		case start != starts[1] && start.Less(&is):
			t.Errorf("range from %v is stored from %v: it lacks items", start, is)
		}
	}
}

// TestEditIsUndone fails in the middle of a change of several items.
func TestEditIsUndone(t *testing.T) {
	s := startFresh(t)
	a, b, c := format.KeyMergeComplete(1), format.KeyMergeComplete(2), format.KeyMergeComplete(3)
	root := &s.store.Super().LogMerge
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error {
		return errors.Join(h.Insert(root, &a, []byte("a")), h.Insert(root, &b, []byte("b")))
	}))
	err := s.store.Update(t.Context(), func(h *store.Hold) error {
		e := treeEdit{h: h}
		e.remove(root, a)
		e.update(root, b, []byte("new"))
		e.insert(root, c, nil)
		e.insert(root, c, nil)
		e.remove(root, b)
		return e.end()
	})
	if !errors.Is(err, btree.ErrExist) {
		t.Errorf("edit: %v", err)
	}
	check(t, s.store.Update(t.Context(), func(*store.Hold) error { return nil }))
	got := ""
	var from format.Key
	check(t, btree.Walk(s.cache, &s.Super().LogMerge, &from, &format.KeyMax, func(it *btree.Item) error {
		got += string(it.Val)
		return nil
	}))
	if got != "ab" {
		t.Errorf("items are %q", got)
	}
}

// TestFreeingGoesOn has a dead log tree that cannot be read: others are freed.
func TestFreeingGoesOn(t *testing.T) {
	s := startFresh(t)
	before := free(t, s)
	check(t, s.store.Update(t.Context(), func(h *store.Hold) error {
		for seq := range uint64(4) {
			f := format.MergeFreeing{
				Seq: seq, Root: format.BtreeRoot{Ref: format.BlockRef{Blkno: 9000, Seq: 1}, Height: 2},
			}
			if seq != 1 {
				f.Root = format.BtreeRoot{}
				for n := range uint64(200) {
					key := format.KeyOrphan(format.Ino(n))
					if err := h.Insert(&f.Root, &key, make([]byte, format.MaxValue)); err != nil {
						return err
					}
				}
			}
			key := format.KeyMergeFreeing(seq)
			if err := h.Insert(&s.store.Super().LogMerge, &key, format.Bytes(&f)); err != nil {
				return err
			}
		}
		return nil
	}))
	s.merge.freeing.kick()
	for countItems(t, s.cache, &s.Super().LogMerge) > 1 {
		time.Sleep(time.Millisecond)
	}
	if after := free(t, s); after+6 < before { // each tree has more
		t.Errorf("%d blocks are free, %d were", after, before)
	}
	if err := s.Err(); err != nil {
		t.Error(err)
	}
}
