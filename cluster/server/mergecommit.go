// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// commit records the result of a mount's request. It fails with ENOENT if the mount does
// not have that request (any more): repeating it is harmless. See
// doc/reference/protocol.md#merge-work.
func (m *merger) commit(ctx context.Context, rid format.Rid, comp *format.MergeComplete) error {
	return m.store.UpdateUntil(ctx, func(h *store.Hold) (bool, error) { return m.complete(h, rid, comp) })
}

// complete does a hold's worth of it; done is false if it must be repeated.
func (m *merger) complete(h *store.Hold, rid format.Rid, comp *format.MergeComplete) (done bool, err error) {
	key := format.KeyMergeRequest(rid, comp.Seq)
	it, err := btree.Lookup(h.Cache, &h.Super().LogMerge, &key, nil)
	if errors.Is(err, btree.ErrNotFound) {
		return false, syscall.ENOENT
	}
	if err != nil {
		return false, fmt.Errorf("server: merge request %d of %s: %w", comp.Seq, text.Hex16(rid), err)
	}
	req, err := store.Value[format.MergeRequest](h.Cache, &it)
	if err != nil {
		return false, err
	}
	if err := checkCompletion(h, &req, comp); err != nil {
		m.log.Error("bad completion of a log merge: see the log of that mount, and report this as a bug",
			"rid", text.Hex16(rid), "seq", comp.Seq, "err", err)
		return false, fmt.Errorf("server: completion %d of %s: %w: %w", comp.Seq, text.Hex16(rid), syscall.EINVAL, err)
	}
	if comp.Flags&format.MergeCompleteError != 0 {
		m.damage.add(req.InputSeq, suspect{keyRange: keyRange{req.Start, req.End}})
		return cancelMerge(h, &key, &req)
	}
	st, err := runningMerge(h)
	if err != nil {
		return false, err
	}
	st.NrRequests -= min(st.NrRequests, 1)
	st.NrComplete++
	e := treeEdit{h: h}
	e.remove(&h.Super().LogMerge, key)
	e.insert(&h.Super().LogMerge, format.KeyMergeComplete(comp.Seq), format.Bytes(comp))
	e.update(&h.Super().LogMerge, format.KeyMergeStatus(), format.Bytes(&st))
	return true, e.end()
}

// checkCompletion refuses a completion that does not fit its request, or that could not
// become a part of fs_root later, when it is too late to refuse it.
func checkCompletion(h *store.Hold, req *format.MergeRequest, comp *format.MergeComplete) error {
	switch {
	case comp.Rid != req.Rid:
		return fmt.Errorf("rid is %s", text.Hex16(comp.Rid))
	case comp.Start != req.Start || comp.End != req.End:
		return fmt.Errorf("range is %v to %v, was %v to %v", comp.Start, comp.End, req.Start, req.End)
	case comp.Flags&^(format.MergeCompleteError|format.MergeCompleteRemain) != 0:
		return fmt.Errorf("flags are %x", comp.Flags)
	case comp.Flags&format.MergeCompleteError != 0:
		return nil // nothing else of it is used
	case comp.Flags&format.MergeCompleteRemain != 0 && (comp.Remain.Less(&req.Start) || req.End.Less(&comp.Remain)):
		return fmt.Errorf("%v remains of %v to %v", comp.Remain, req.Start, req.End)
	case comp.MetaAvail.Ref.IsNull() && comp.MetaFreed.Ref.IsNull():
		return errors.New("it has no blocks")
	case comp.MetaAvail.TotalNr > req.MetaAvail.TotalNr:
		return fmt.Errorf("%d of %d blocks are left", comp.MetaAvail.TotalNr, req.MetaAvail.TotalNr)
	}
	for _, list := range []*format.AllocList{&comp.MetaAvail, &comp.MetaFreed} {
		if err := checkList(h, list); err != nil {
			return err
		}
	}
	return btree.CheckSplice(h.Cache, &h.Super().FSRoot, &comp.Start, &comp.Root)
}

// mergeRequestOf returns the first request that a mount holds.
func mergeRequestOf(h *store.Hold, rid format.Rid) (req format.MergeRequest, key format.Key, ok bool, err error) {
	from := format.KeyMergeRequest(rid, 0)
	it, err := btree.Next(h.Cache, &h.Super().LogMerge, &from, nil)
	if errors.Is(err, btree.ErrNotFound) {
		return req, key, false, nil
	}
	if err != nil {
		return req, key, false, fmt.Errorf("server: merge requests of %s: %w", text.Hex16(rid), err)
	}
	if it.Key.Zone != from.Zone || it.Key.First != from.First {
		return req, key, false, nil
	}
	req, err = store.Value[format.MergeRequest](h.Cache, &it)
	return req, it.Key, err == nil, err
}

// cancelMerges takes back the merge requests that a mount held: each
// becomes a range to be merged again. done is false if the hold was used up.
func cancelMerges(h *store.Hold, rid format.Rid) (done bool, err error) {
	for {
		req, key, ok, err := mergeRequestOf(h, rid)
		if err != nil || !ok {
			return err == nil, err
		}
		if done, err := cancelMerge(h, &key, &req); err != nil || !done {
			return false, err
		}
	}
}

// cancelMerge frees the blocks of the request's lists, then turns it into a range.
func cancelMerge(h *store.Hold, key *format.Key, req *format.MergeRequest) (done bool, err error) {
	root := &h.Super().LogMerge
	if done, err = emptyLists(h, root, key, format.Bytes(req), &req.MetaAvail, &req.MetaFreed); err != nil || !done {
		return false, err
	}
	st, err := runningMerge(h)
	if err != nil {
		return false, err
	}
	st.NrRequests -= min(st.NrRequests, 1)
	e := treeEdit{h: h}
	e.insertRange(root, req.Start, req.End)
	e.remove(root, *key)
	e.update(root, format.KeyMergeStatus(), format.Bytes(&st))
	err = e.end()
	return err == nil, err
}
