// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"fmt"
	"slices"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// treeEdit changes several items of the server's trees as if it were one change:
// after the first that fails the others do nothing, and end takes back those
// before it.
type treeEdit struct {
	h    *store.Hold
	err  error
	undo []func() error
}

func (e *treeEdit) change(do, undo func() error) {
	if e.err != nil {
		return
	}
	if e.err = do(); e.err == nil {
		e.undo = append(e.undo, undo)
	}
}

func (e *treeEdit) insert(root *format.BtreeRoot, key format.Key, val []byte) {
	e.change(func() error { return e.h.Insert(root, &key, val) }, func() error { return e.h.Delete(root, &key) })
}

func (e *treeEdit) remove(root *format.BtreeRoot, key format.Key) {
	old := e.value(root, &key)
	e.change(func() error { return e.h.Delete(root, &key) }, func() error { return e.h.Insert(root, &key, old) })
}

func (e *treeEdit) update(root *format.BtreeRoot, key format.Key, val []byte) {
	old := e.value(root, &key)
	e.change(func() error { return e.h.Update(root, &key, val) }, func() error { return e.h.Update(root, &key, old) })
}

// value is an item's value before it is changed.
func (e *treeEdit) value(root *format.BtreeRoot, key *format.Key) []byte {
	if e.err != nil {
		return nil
	}
	it, err := btree.Lookup(e.h.Cache, root, key, nil)
	e.err = err
	return it.Val
}

// end returns the first error after everything is as before, or a BrokenError if
// that cannot be done.
func (e *treeEdit) end() error {
	if e.err == nil {
		return nil
	}
	for _, undo := range slices.Backward(e.undo) {
		if err := undo(); err != nil {
			return &alloc.BrokenError{Cause: e.err, Undo: err}
		}
	}
	return fmt.Errorf("server: change items: %w", e.err)
}

// maxListBlocks is how many blocks a list that a mount sends may have. One is usual.
const maxListBlocks = 8

// checkList reads a short list, as a mount sent it, and checks its entries.
func checkList(h *store.Hold, list *format.AllocList) error {
	blocks := 0
	return alloc.WalkList(h.Cache, list, func(_ format.BlockRef, entries []uint64) error {
		if blocks++; blocks > maxListBlocks {
			return errors.New("list is too long")
		}
		for _, e := range entries {
			if e < uint64(format.FirstMetaBlkno) || e >= h.Super().TotalMetaBlocks {
				return fmt.Errorf("list has block %d", e)
			}
		}
		return nil
	})
}

// emptyLists frees the blocks of an item's lists, which are in its value val, and stores
// the value. done is false if the hold did not suffice for all.
func emptyLists(
	h *store.Hold, root *format.BtreeRoot, key *format.Key, val []byte, lists ...*format.AllocList,
) (done bool, err error) {
	if err := h.Dirty(root, key); err != nil {
		return false, fmt.Errorf("server: item %v: %w", *key, err)
	}
	for _, list := range lists {
		if done, err = h.TakeMeta(list); err != nil || !done {
			break
		}
	}
	if serr := h.Update(root, key, val); serr != nil {
		return false, &alloc.BrokenError{Cause: serr, Undo: err}
	}
	return done && err == nil, err
}
