// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"syscall"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// merger runs log merges: it hands out pieces of the running one and puts the results
// together. Its items are in log_merge.
type merger struct {
	store *store.Store
	ctx   context.Context // ends with the server
	log   *slog.Logger
	ended *atomic.Uint64 // counts log merges
	// mayWrite returns an error unless a mount may get blocks for work in the background.
	mayWrite func(h *store.Hold, rid format.Rid) error
	inputs   mergeInputs
	freeing  freeing
	damage   mergeDamage
	// unbalanced counts the attempts in a row to balance fs_root that could not read a block. The
	// store guards it.
	unbalanced int
}

// start begins a log merge of the log trees that are final now. There
// must be none yet, and every mounted client's newest log tree must be without items.
// See doc/reference/protocol.md#merge-start.
func (m *merger) start(h *store.Hold) error {
	rng := format.MergeRange{End: format.KeyMax}
	status := format.MergeStatus{Seq: m.store.NextSeq()}
	rkey, skey := format.KeyMergeRange(rng.Start), format.KeyMergeStatus()
	if err := h.Insert(&h.Super().LogMerge, &rkey, format.Bytes(&rng)); err != nil {
		return fmt.Errorf("server: start a log merge: %w", err)
	}
	if err := h.Insert(&h.Super().LogMerge, &skey, format.Bytes(&status)); err != nil {
		if derr := h.Delete(&h.Super().LogMerge, &rkey); derr != nil {
			return &alloc.BrokenError{Cause: derr, Undo: err}
		}
		return fmt.Errorf("server: start a log merge: %w", err)
	}
	return nil
}

// runningMerge is the state of the running merge. Without one it fails with ENOENT.
func runningMerge(h *store.Hold) (st format.MergeStatus, err error) {
	return mergeStatus(h.Cache, &h.Super().LogMerge)
}

// mergeStatus is the state of the merge that runs according to a log_merge tree. Without one
// it fails with ENOENT.
func mergeStatus(c *block.Cache, root *format.BtreeRoot) (st format.MergeStatus, err error) {
	key := format.KeyMergeStatus()
	it, err := btree.Lookup(c, root, &key, nil)
	if errors.Is(err, btree.ErrNotFound) {
		return st, syscall.ENOENT
	}
	if err != nil {
		return st, fmt.Errorf("server: state of the log merge: %w", err)
	}
	return store.Value[format.MergeStatus](c, &it)
}

// mergeItems returns the items of from's zone that are not before from. There are few of
// each zone, except of trees to be freed.
func mergeItems[T format.Fixed](h *store.Hold, from format.Key) (list []T, err error) {
	err = store.Each(h.Cache, &h.Super().LogMerge, from, func(v *T) { list = append(list, *v) })
	if err != nil {
		return nil, fmt.Errorf("server: items of the log merge: %w", err)
	}
	return list, nil
}
