// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"fmt"
	"slices"

	"scoutfs/alloc"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// spliceRoom is what a hold must have left for one step of splicing: a path of
// fs_root with a sibling for each block of it, the lists, the items.
const spliceRoom = 120

// hasRoom reports whether the hold can do another step.
func hasRoom(h *store.Hold) bool { return h.Least() >= spliceRoom }

// spliceCompletions makes the completions a part of fs_root, when no request is
// out. left says whether there are ranges for new requests then. done is false if
// the hold was used up: what is left is for the next one, also for that of another
// server. See doc/reference/protocol.md#splicing.
func (m *merger) spliceCompletions(h *store.Hold, st *format.MergeStatus) (done, left bool, err error) {
	list, err := mergeItems[format.MergeComplete](h, format.KeyMergeComplete(0))
	if err != nil {
		return false, false, err
	}
	if st.NrComplete < mergeBatch { // a full count keeps requests from being handed out meanwhile
		st.NrComplete = mergeBatch
		if err := storeMergeStatus(h, st); err != nil {
			return false, false, err
		}
	}
	// Balancing moves blocks that other results replace, so it comes last.
	retire := func(h *store.Hold, c *format.MergeComplete) (bool, error) { return m.retireCompletion(h, st.Seq, c) }
	for _, step := range []func(*store.Hold, *format.MergeComplete) (bool, error){spliceCompletion, retire} {
		for i := range list {
			if !hasRoom(h) {
				return false, false, nil
			}
			if done, err := step(h, &list[i]); err != nil || !done {
				return false, false, err
			}
		}
	}
	ranges, err := mergeItems[format.MergeRange](h, format.Key{Zone: format.ZoneMergeRange})
	if err != nil || len(ranges) == 0 {
		return err == nil, false, err
	}
	st.NextRangeKey, st.NrComplete = format.Key{}, 0
	return true, true, storeMergeStatus(h, st)
}

func storeMergeStatus(h *store.Hold, st *format.MergeStatus) error {
	key := format.KeyMergeStatus()
	if err := h.Update(&h.Super().LogMerge, &key, format.Bytes(st)); err != nil {
		return fmt.Errorf("server: state of the log merge: %w", err)
	}
	return nil
}

// spliceCompletion puts the result in its place in fs_root and takes its
// lists. An item without lists says that this was done.
func spliceCompletion(h *store.Hold, comp *format.MergeComplete) (done bool, err error) {
	if comp.MetaAvail.Ref.IsNull() && comp.MetaFreed.Ref.IsNull() {
		return true, nil
	}
	key := format.KeyMergeComplete(comp.Seq)
	if err := h.Dirty(&h.Super().LogMerge, &key); err != nil {
		return false, fmt.Errorf("server: merge completion %d: %w", comp.Seq, err)
	}
	if h.Super().FSRoot != comp.Root { // else a hold before had no room for the lists
		if err := h.Splice(&h.Super().FSRoot, &comp.Start, &comp.Root); err != nil {
			return false, fmt.Errorf("server: merge completion %d: %w", comp.Seq, err)
		}
	}
	for _, list := range []*format.AllocList{&comp.MetaAvail, &comp.MetaFreed} {
		if done, err = h.TakeMeta(list); err != nil || !done {
			break
		}
	}
	if serr := h.Update(&h.Super().LogMerge, &key, format.Bytes(comp)); serr != nil {
		return false, &alloc.BrokenError{Cause: serr, Undo: err}
	}
	return done, err
}

// maxUnbalanced is how often in a row balancing may fail to read a block before that counts as
// damage.
const maxUnbalanced = 4

// retireCompletion removes the item of a result that is a part of fs_root. If
// its mount stopped early, because of a block that was too full or too empty,
// that is balanced, and the rest becomes a range.
func (m *merger) retireCompletion(h *store.Hold, seq uint64, comp *format.MergeComplete) (done bool, err error) {
	e := treeEdit{h: h}
	if comp.Flags&format.MergeCompleteRemain != 0 {
		err := h.Rebalance(&h.Super().FSRoot, &comp.Start)
		if m.unbalanced++; err != nil && (!unreadable(err) || alloc.IsBroken(err) || m.unbalanced < maxUnbalanced) {
			return false, fmt.Errorf("server: balance fs_root at %v: %w", comp.Start, err)
		}
		m.unbalanced = 0
		if err != nil { // another request for the rest might stop at once, again and again
			m.damage.add(seq, suspect{keyRange{comp.Remain, comp.End}, true})
		}
		e.insertRange(&h.Super().LogMerge, comp.Remain, comp.End)
	}
	e.remove(&h.Super().LogMerge, format.KeyMergeComplete(comp.Seq))
	err = e.end()
	return err == nil, err
}

// maxEndWaits is how many commits the end of a merge waits for, each of which may
// have more room than the one before.
const maxEndWaits = 4

// end removes the merged log trees, whose blocks are freed later, and the merge.
//
// All go with one commit: while some are left, an item that another one says is
// deleted would exist again. Only if there are too many trees for a commit
// they go in several, those with the oldest items first.
func (g *mergeReq) end(h *store.Hold, st *format.MergeStatus) error {
	m := g.m
	var inputs []format.LogTrees
	err := store.WalkLogTrees(h.Cache, &h.Super().LogsRoot, func(lt *format.LogTrees) error {
		if lt.MergeInput(st.Seq) {
			inputs = append(inputs, *lt)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("server: inputs of the log merge: %w", err)
	}
	// A bloom block each, and a few blocks of items.
	cost := func(n int) int { return n + n/32 + 2*spliceRoom }
	all := len(inputs)
	if lacks := cost(all) - h.Least(); lacks > 0 && !h.Claim(lacks) {
		if g.waits++; g.waits <= maxEndWaits {
			return nil
		}
		slices.SortFunc(inputs, func(a, b format.LogTrees) int { return cmp.Compare(a.MaxItemSeq, b.MaxItemSeq) })
		for len(inputs) > 0 && cost(len(inputs)) > h.Least() {
			inputs = inputs[:len(inputs)/2]
		}
	}
	g.over = len(inputs) == all
	if err := m.retireInputs(h, inputs, g.over); err != nil || !g.over {
		g.over = false
		return err
	}
	m.ended.Add(1)
	m.freeing.kick()
	return nil
}

// retireInputs removes merged log trees and leaves their blocks to the
// freeing loop. If they are the last the merge is over.
func (m *merger) retireInputs(h *store.Hold, inputs []format.LogTrees, last bool) error {
	e := treeEdit{h: h}
	for i := range inputs {
		lt := &inputs[i]
		if !lt.ItemRoot.Ref.IsNull() {
			f := format.MergeFreeing{Root: lt.ItemRoot, Seq: m.store.NextSeq()}
			e.insert(&h.Super().LogMerge, format.KeyMergeFreeing(f.Seq), format.Bytes(&f))
		}
		e.remove(&h.Super().LogsRoot, format.KeyLogTrees(lt.Rid, lt.Nr))
	}
	if last {
		e.remove(&h.Super().LogMerge, format.KeyMergeStatus())
	}
	if err := e.end(); err != nil {
		return err
	}
	for i := range inputs {
		h.Super().InodeCount += inputs[i].InodeCountDelta
		bloom := inputs[i].BloomRef.Blkno // comes from a mount, so it is checked; 0 if there is none
		if bloom < format.FirstMetaBlkno || uint64(bloom) >= h.Super().TotalMetaBlocks {
			continue
		}
		if err := h.FreeBlock(bloom); err != nil {
			return &alloc.BrokenError{Cause: fmt.Errorf("server: bloom block %d of a merged log tree: %w", bloom, err)}
		}
	}
	return nil
}
