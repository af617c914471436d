// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"errors"
	"fmt"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// WalkLogTrees calls fn for every log trees item in key order.
func WalkLogTrees(c *block.Cache, root *format.BtreeRoot, fn func(lt *format.LogTrees) error) error {
	from, to := format.KeyLogTrees(0, 0), format.KeyLogTrees(^format.Rid(0), ^uint64(0))
	return btree.Walk(c, root, &from, &to, func(it *btree.Item) error {
		lt, err := Value[format.LogTrees](c, it)
		if err == nil && (lt.Rid != format.Rid(it.Key.First) || lt.Nr != it.Key.Second) {
			err = &format.CorruptError{Device: c.Device().Name(),
				Reason: fmt.Sprintf("log trees item %v says rid %016x nr %d", it.Key, uint64(lt.Rid), lt.Nr)}
		}
		if err != nil {
			return err
		}
		return fn(&lt)
	})
}

// LastLogTrees returns the newest log trees item of a rid. ok is false if it has none.
func (h *Hold) LastLogTrees(rid format.Rid) (lt format.LogTrees, ok bool, err error) {
	return LastLogTrees(h.Cache, &h.s.super.LogsRoot, rid)
}

// LastLogTrees returns the newest log trees item of a rid. ok is false if it has none.
func LastLogTrees(c *block.Cache, root *format.BtreeRoot, rid format.Rid) (lt format.LogTrees, ok bool, err error) {
	key := format.KeyLogTrees(rid, ^uint64(0))
	it, err := btree.Prev(c, root, &key, nil)
	if errors.Is(err, btree.ErrNotFound) {
		return lt, false, nil
	}
	if err != nil {
		return lt, false, logTreesError(rid, err)
	}
	if it.Key.Zone != format.ZoneLogTrees || it.Key.First != uint64(rid) {
		return lt, false, nil
	}
	lt, err = Value[format.LogTrees](c, &it)
	return lt, err == nil, err
}

// DirtyLogTrees makes sure that StoreLogTrees cannot fail for want of blocks. It comes
// before a change of the allocators that the item describes. An item that does not exist
// yet is inserted.
func (h *Hold) DirtyLogTrees(lt *format.LogTrees, exists bool) error {
	key := format.KeyLogTrees(lt.Rid, lt.Nr)
	var err error
	if exists {
		err = h.Dirty(&h.s.super.LogsRoot, &key)
	} else {
		err = h.Insert(&h.s.super.LogsRoot, &key, format.Bytes(lt))
	}
	if err != nil {
		return logTreesError(lt.Rid, err)
	}
	return nil
}

// StoreLogTrees stores the item after its allocators were changed. cause is why that
// ended early, nil if it did not. If the item cannot be stored, the trees contradict it,
// and the error is an alloc.BrokenError.
func (h *Hold) StoreLogTrees(lt *format.LogTrees, cause error) error {
	key := format.KeyLogTrees(lt.Rid, lt.Nr)
	if err := h.Update(&h.s.super.LogsRoot, &key, format.Bytes(lt)); err != nil {
		return &alloc.BrokenError{Cause: logTreesError(lt.Rid, err), Undo: cause}
	}
	return cause
}

func logTreesError(rid format.Rid, err error) error {
	return fmt.Errorf("server: log trees of %016x: %w", uint64(rid), err)
}
