// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// lostInput is a damaged block of an input of the merge.
type lostInput struct {
	btree.Lost
	of    *format.LogTrees
	bloom bloom // the bloom filter of that log tree
}

// addLost adds the blocks of a log tree that the list lacks.
func addLost(list []lostInput, of *format.LogTrees, lost []btree.Lost) []lostInput {
	for _, l := range lost {
		if !slices.ContainsFunc(list, func(o lostInput) bool { return o.Ref == l.Ref }) {
			list = append(list, lostInput{Lost: l, of: of})
		}
	}
	return list
}

// errMergedTotals says that a damaged block may have totals that fs_root has already.
var errMergedTotals = errors.New("server: the totals of a damaged block may be merged")

// isolate moves damaged blocks of inputs to log trees of their own, and reports whether it did.
//
// Such a block may become readable again, and a later merge would then write its old items over
// newer ones. So the items of all inputs for its keys are first copied to the waiting items, which
// take part in the same later merges.
func (b *bypass) isolate(lost []lostInput) (done bool, err error) {
	for i := 0; i < len(lost); i++ {
		if lost[i].bloom, err = readBloom(b.m.store.Cache(), lost[i].of.BloomRef); err != nil {
			return false, err
		}
		err = b.update(0, func(h *store.Hold, st *format.MergeStatus) error {
			b.report(lost[i].Lost, true)
			return mayDetach(h, st, &lost[i])
		})
		if err == nil {
			lost, err = b.shadow(lost, lost[i])
		}
		if errors.Is(err, errMergedTotals) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	// The copies lack the items of all these blocks, so none of them may stay in the merge.
	room := spliceRoom
	for i := range lost {
		room += int(lost[i].of.ItemRoot.Height) + 6<<lost[i].Level + 2
	}
	return true, b.update(room, func(h *store.Hold, st *format.MergeStatus) error {
		for i := range lost {
			if err := mayDetach(h, st, &lost[i]); err != nil {
				return err
			}
		}
		for i := range lost {
			if err := b.detach(h, &lost[i]); err != nil {
				return &alloc.BrokenError{Cause: fmt.Errorf("server: set block %d aside: %w", lost[i].Ref.Blkno, err)}
			}
		}
		b.moved = true
		b.m.damage.postpone()
		return nil
	})
}

// mayDetach fails with ENOENT while a mount works on the inputs. It fails with errMergedTotals if
// the block was damaged after the merge had read it, and may have totals: outside of the inputs
// they would count twice.
func mayDetach(h *store.Hold, st *format.MergeStatus, l *lostInput) error {
	if st.NrRequests > 0 {
		return syscall.ENOENT
	}
	zone := keyRange{format.Key{Zone: format.ZoneTotl}, format.Key{Zone: format.ZoneTotl + 1}.Dec()}
	totals, ok := zone.clip(keyRange{l.Start, l.End})
	if !ok || !l.bloom.mayHave(&zone.start) {
		return nil
	}
	left, err := mergeItems[format.MergeRange](h, format.Key{Zone: format.ZoneMergeRange})
	if err != nil {
		return err
	}
	done, err := mergeItems[format.MergeComplete](h, format.KeyMergeComplete(0))
	if err != nil {
		return err
	}
	for _, c := range done {
		if c.Flags&format.MergeCompleteRemain != 0 {
			left = append(left, format.MergeRange{Start: c.Remain, End: c.End})
		}
	}
	slices.SortFunc(left, func(a, b format.MergeRange) int { return a.Start.Compare(&b.Start) })
	for _, r := range left {
		if part, ok := totals.clip(keyRange{r.Start, r.End}); ok && part == totals {
			return nil
		} else if ok && part.start == totals.start {
			totals.start = part.end.Inc()
		}
	}
	return errMergedTotals
}

// shadow copies the items that may have another version in a damaged block to the waiting items.
// They stay in the merge too. Totals have no versions. It adds the damaged blocks that it meets to
// the list.
func (b *bypass) shadow(list []lostInput, l lostInput) ([]lostInput, error) {
	wanted := func(k *format.Key) bool { return k.Zone != format.ZoneTotl && l.bloom.mayHave(k) }
	for r := (keyRange{l.Start, l.End}); ; {
		p, err := b.gather(r, wanted)
		if err != nil {
			return nil, err
		}
		for _, more := range p.lost {
			list = addLost(list, more.of, []btree.Lost{more.Lost})
		}
		err = b.update(mergeRoom, func(h *store.Hold, _ *format.MergeStatus) error { return b.putWaiting(h, p) })
		if err != nil || p.end == r.end {
			return list, err
		}
		r.start = p.end.Inc()
	}
}

// detach moves one block. After an error the trees are inconsistent.
func (b *bypass) detach(h *store.Hold, l *lostInput) error {
	key := format.KeyLogTrees(l.of.Rid, l.of.Nr)
	it, err := btree.Lookup(h.Cache, &h.Super().LogsRoot, &key, nil)
	if err != nil {
		return err
	}
	input, err := store.Value[format.LogTrees](h.Cache, &it)
	if err != nil {
		return err
	}
	last, _, err := h.LastLogTrees(view.LostRid)
	if err != nil {
		return err
	}
	own := b.newAside(&last, view.LostRid)
	if own.ItemRoot, err = h.Detach(&input.ItemRoot, &l.Lost); err != nil {
		return err
	}
	filter, err := dirtyBloom(h, format.BlockRef{})
	if err != nil {
		return err
	}
	defer filter.Release()
	copy(filter.Bytes()[bloomTotalOff:], l.bloom[bloomTotalOff:])
	own.BloomRef, own.MaxItemSeq = filter.Ref(), input.MaxItemSeq
	if err := h.DirtyLogTrees(&own, false); err != nil {
		return err
	}
	return h.StoreLogTrees(&input, nil)
}
