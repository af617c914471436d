// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"fmt"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/syncs"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

const (
	// freeBudget is how many blocks of dead trees one commit frees.
	freeBudget = 375
	// freeRetry is the time until a tree that could not be freed is tried again,
	// freePause that after a commit that failed.
	freeRetry = 30 * time.Second
	freePause = time.Second
)

// errIdle says that there is no tree to be freed.
var errIdle = errors.New("server: no tree to be freed")

// freeing is what the loop that frees merged log trees knows.
type freeing struct {
	due    chan struct{} // signals that there are more trees; capacity 1
	from   uint64        // the first item to look at, while the others are freed
	failed bool          // one before it was left
}

func (f *freeing) init() { f.due = make(chan struct{}, 1) }

// kick makes the loop look for trees.
func (f *freeing) kick() {
	syncs.Wake(f.due)
}

// freeLoop frees the blocks of merged log trees, also of those that an earlier
// server left. It uses a part of each commit and at most half of the time. A tree
// that cannot be freed is tried again later.
func (m *merger) freeLoop() {
	f := &m.freeing
	for m.ctx.Err() == nil {
		began := time.Now()
		err := m.store.Update(m.ctx, m.freeTrees)
		var due <-chan struct{}
		var pause <-chan time.Time
		switch {
		case err == nil:
			pause = time.After(time.Since(began))
		case !errors.Is(err, errIdle):
			pause = time.After(freePause)
		default:
			due = f.due
			if f.failed {
				pause = time.After(freeRetry)
			}
			f.from, f.failed = 0, false
		}
		select {
		case <-m.ctx.Done():
		case <-due:
		case <-pause:
		}
	}
}

// freeTrees frees a hold's worth of blocks. With nothing to do it fails with
// errIdle.
func (m *merger) freeTrees(h *store.Hold) error {
	f := &m.freeing
	for freeBudget-h.Freed() >= 2*format.MaxHeight && hasRoom(h) {
		key := format.KeyMergeFreeing(f.from)
		it, err := btree.Next(h.Cache, &h.Super().LogMerge, &key, nil)
		if errors.Is(err, btree.ErrNotFound) && h.Freed() == 0 {
			return errIdle
		}
		if errors.Is(err, btree.ErrNotFound) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("server: merged log trees: %w", err)
		}
		if err := freeTree(h, &it); alloc.IsBroken(err) {
			return err
		} else if err != nil {
			m.log.Error("merged log tree is not freed: unmount everywhere and run scoutfs check",
				"seq", it.Key.First, "err", err)
			f.from, f.failed = it.Key.First+1, true
		}
	}
	return nil
}

// freeTree frees blocks of one tree, and its item with the last of them.
func freeTree(h *store.Hold, it *btree.Item) error {
	f, err := store.Value[format.MergeFreeing](h.Cache, it)
	if err != nil {
		return err
	}
	if err := h.Dirty(&h.Super().LogMerge, &it.Key); err != nil {
		return err
	}
	before := h.Freed()
	done, err := h.FreeTree(&f.Root, &f.Key, freeBudget-h.Freed())
	if done {
		if err = h.Delete(&h.Super().LogMerge, &it.Key); err == nil {
			return nil
		}
		f.Root = format.BtreeRoot{}
	} else if err != nil && f.Key == (format.Key{}) && h.Freed() > before {
		return &alloc.BrokenError{Cause: err} // the key says that nothing was freed
	}
	if serr := h.Update(&h.Super().LogMerge, &it.Key, format.Bytes(&f)); serr != nil {
		return &alloc.BrokenError{Cause: serr, Undo: err}
	}
	return err
}
