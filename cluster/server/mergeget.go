// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"scoutfs/alloc"
	"scoutfs/base/syncs"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

const (
	// mergeBatch is how many requests are handed out and completed before the
	// results become a part of fs_root.
	mergeBatch = 8
	// mergeFill is how many metadata blocks a request gets, mergeLeast how many
	// it needs to be of use.
	mergeFill  = 1028
	mergeLeast = 64
	// mergeDonation is how many blocks the server gives up for a request that finds too few.
	mergeDonation = 4 * mergeLeast
	// mergeRoom is what a hold must have left to hand out a request.
	mergeRoom = 250
)

// errLook says that the inputs have to be read before a request can be made.
var errLook = errors.New("server: inputs of the log merge have to be read")

// mergeInputs are the log trees that the running merge takes items from. They do not
// change while it runs, so what was found in them stays true.
type mergeInputs struct {
	mu    syncs.Mutex // held over reads of metadata blocks, never with the store locked
	seq   uint64      // identifies the merge; guarded by mu
	trees []inputTree // guarded by mu
}

// inputTree has no item from from on and before next.
type inputTree struct {
	root       format.BtreeRoot
	from, next format.Key
}

// forget releases the memory after the merge.
func (in *mergeInputs) forget() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.seq, in.trees = 0, nil
}

// loadLocked finds the inputs of the merge seq in sup, the last super.
func (in *mergeInputs) loadLocked(m *merger, sup *format.Super, seq uint64) error {
	if in.seq == seq {
		return nil
	}
	st, err := mergeStatus(m.store.Cache(), &sup.LogMerge)
	if err == nil && st.Seq != seq {
		err = syscall.ENOENT // the start of the merge is not durable yet
	}
	if err != nil {
		return err
	}
	in.seq, in.trees = 0, nil
	err = store.WalkLogTrees(m.store.Cache(), &sup.LogsRoot, func(lt *format.LogTrees) error {
		if lt.MergeInput(seq) && !lt.ItemRoot.Ref.IsNull() {
			in.trees = append(in.trees, inputTree{root: lt.ItemRoot, from: format.KeyMax})
		}
		return nil
	})
	if err == nil {
		in.seq = seq
	}
	return err
}

// least finds the least key from from on that an input has; KeyMax if there is
// none. It reads a leaf of every input that it does not know of already.
func (in *mergeInputs) least(m *merger, sup *format.Super, seq uint64, from *format.Key) (least format.Key, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if err := in.loadLocked(m, sup, seq); err != nil {
		return least, err
	}
	least = format.KeyMax
	var buf [format.MaxValue]byte
	for i := range in.trees {
		t := &in.trees[i]
		if from.Less(&t.from) || t.next.Less(from) {
			if m.ctx.Err() != nil {
				return least, errStopped
			}
			it, err := btree.Next(m.store.Cache(), &t.root, from, buf[:0])
			if errors.Is(err, btree.ErrNotFound) {
				it.Key, err = format.KeyMax, nil
			}
			if err != nil {
				return least, fmt.Errorf("server: input of the log merge: %w", err)
			}
			t.from, t.next = *from, it.Key
		}
		if t.next.Less(&least) {
			least = t.next
		}
	}
	return least, nil
}

// mergeReq is one GET_LOG_MERGE.
type mergeReq struct {
	m     *merger
	rid   format.Rid
	req   format.MergeRequest // the response; seq 0: there is none yet
	over  bool                // there is none, because the merge has ended
	waits int                 // commits that were made to have room for its end

	// What was found in the inputs: the least key from from on is next.
	seq        uint64 // identifies the merge
	from, next format.Key
	known      bool
	sup        *format.Super // the super block with which reading the inputs failed

	unread error // why this request has made a suspect; nil if it has not, or has set damage aside since
}

// get hands out a piece of the running merge. It fails with ENOENT if
// there is no work now. See doc/reference/protocol.md#merge-requests.
func (m *merger) get(ctx context.Context, rid format.Rid) (format.MergeRequest, error) {
	if _, err := mergeStatus(m.store.Cache(), &m.store.Written().LogMerge); errors.Is(err, syscall.ENOENT) {
		return format.MergeRequest{}, err // most of the time, and without waiting for a commit
	}
	g := mergeReq{m: m, rid: rid}
	for {
		err := m.store.Update(ctx, g.step)
		if errors.Is(err, errLook) {
			err = g.look()
		}
		if errors.Is(err, errSuspect) {
			err = g.bypass(ctx)
		}
		switch {
		case err != nil:
			return format.MergeRequest{}, err
		case g.over:
			m.inputs.forget()
			return format.MergeRequest{}, syscall.ENOENT
		case g.req.Seq != 0:
			return g.req, nil
		}
	}
}

// look finds the next key in the inputs for step, while commits go on.
func (g *mergeReq) look() (err error) {
	sup := g.m.store.Written()
	g.next, err = g.m.inputs.least(g.m, sup, g.seq, &g.from)
	g.known = err == nil
	if errors.Is(err, syscall.ESTALE) && g.sup != sup {
		g.sup = sup // the merge may have ended meanwhile
		return nil
	}
	return g.suspect(&g.from, err)
}

// suspect has the server look for damage at a key if err may come from that. It returns other
// errors, and also the second one if there was no damage.
func (g *mergeReq) suspect(key *format.Key, err error) error {
	if !unreadable(err) || g.unread != nil {
		return err
	}
	g.unread = err
	g.m.damage.add(g.seq, suspect{keyRange: keyRange{*key, *key}})
	return errSuspect
}

// bypass sets aside what damage holds up, so that step can continue.
func (g *mergeReq) bypass(ctx context.Context) error {
	changed, err := g.m.bypass(ctx)
	g.known = false
	if changed {
		g.unread = nil
	}
	return err
}

// step does what can be done in one commit. It must be called again until it sets req or
// over.
func (g *mergeReq) step(h *store.Hold) error {
	m := g.m
	st, err := runningMerge(h)
	if err != nil {
		return err
	}
	if err := m.mayWrite(h, g.rid); err != nil {
		return err
	}
	if found, err := g.again(h, &st); found || err != nil {
		return err
	}
	for {
		if _, ok := m.damage.next(st.Seq); ok {
			return errSuspect
		}
		rng, ok, err := nextRange(h, &st)
		if err != nil {
			return err
		}
		if st.NrRequests == 0 && (!ok || st.NrComplete >= mergeBatch) {
			done, left, err := m.spliceCompletions(h, &st)
			if err != nil || !done {
				return err
			}
			if !left {
				return g.end(h, &st)
			}
			continue
		}
		if !ok || st.NrRequests+st.NrComplete >= mergeBatch {
			return syscall.ENOENT
		}
		if !g.known || g.seq != st.Seq || g.from != rng.Start {
			g.known, g.seq, g.from = false, st.Seq, rng.Start
			return errLook
		}
		if !rng.End.Less(&g.next) && g.next != format.KeyMax {
			return g.handOut(h, &st, &rng)
		}
		key := format.KeyMergeRange(rng.Start)
		if err := h.Delete(&h.Super().LogMerge, &key); err != nil {
			return fmt.Errorf("server: range of the log merge: %w", err)
		}
	}
}

// nextRange returns the first range that no request is near to. Items are
// not in the order of the ranges, because their keys lack the zone.
func nextRange(h *store.Hold, st *format.MergeStatus) (first format.MergeRange, ok bool, err error) {
	list, err := mergeItems[format.MergeRange](h, format.Key{Zone: format.ZoneMergeRange})
	for i := range list {
		r := &list[i]
		if !r.Start.Less(&st.NextRangeKey) && (!ok || r.Start.Less(&first.Start)) {
			first, ok = *r, true
		}
	}
	return first, ok, err
}

// again hands out the request that the mount has already: it works on one at a
// time, so it did not get the response, or could not complete it. The request gets
// another number, so that a completion that is still under way does not count.
func (g *mergeReq) again(h *store.Hold, st *format.MergeStatus) (found bool, err error) {
	m := g.m
	req, key, found, err := mergeRequestOf(h, g.rid)
	if err != nil || !found {
		return false, err
	}
	if req.MetaAvail.FirstNr < mergeLeast || req.InputSeq != st.Seq {
		done, err := cancelMerge(h, &key, &req)
		if err == nil && done {
			*st, err = runningMerge(h)
		}
		return !done, err
	}
	req.Seq, req.LogsRoot = m.store.NextSeq(), h.Super().LogsRoot
	e := treeEdit{h: h}
	e.remove(&h.Super().LogMerge, key)
	e.insert(&h.Super().LogMerge, format.KeyMergeRequest(req.Rid, req.Seq), format.Bytes(&req))
	if err := e.end(); err != nil {
		return true, err
	}
	g.req = req
	return true, nil
}

// handOut makes a request of the first part of rng that has items: as much as is
// below one level 1 block of fs_root. No two requests change the same block,
// because the next one is taken behind that.
func (g *mergeReq) handOut(h *store.Hold, st *format.MergeStatus, rng *format.MergeRange) error {
	m := g.m
	if h.Least() < mergeRoom {
		return nil
	}
	root, end, part, err := btree.Subtree(h.Cache, &h.Super().FSRoot, &g.next)
	if err != nil {
		return g.suspect(&g.next, fmt.Errorf("server: log merge at %v: %w", g.next, err))
	}
	req := format.MergeRequest{
		LogsRoot: h.Super().LogsRoot, Root: root, Start: g.next, End: rng.End, InputSeq: st.Seq, Rid: g.rid,
		Seq: m.store.NextSeq(),
	}
	if part {
		req.Flags = format.MergeRequestSubtree
	}
	if end.Less(&req.End) {
		req.End = end
	}
	if err := fillRequest(h, &req.MetaAvail); err != nil {
		return err
	}
	st.NextRangeKey = end
	if end != format.KeyMax {
		st.NextRangeKey = end.Inc()
	}
	st.NrRequests++
	if err := storeRequest(h, st, rng, &req); err != nil {
		return undone(err, dropList(h, &req.MetaAvail))
	}
	g.req = req
	return nil
}

// storeRequest takes what a new request covers out of its range.
func storeRequest(h *store.Hold, st *format.MergeStatus, rng *format.MergeRange, req *format.MergeRequest) error {
	e := treeEdit{h: h}
	root := &h.Super().LogMerge
	e.remove(root, format.KeyMergeRange(rng.Start))
	if req.End.Less(&rng.End) {
		start := e.insertRange(root, req.End.Inc(), rng.End)
		req.End = start.Dec()
	}
	e.insert(root, format.KeyMergeRequest(req.Rid, req.Seq), format.Bytes(req))
	e.update(root, format.KeyMergeStatus(), format.Bytes(st))
	return e.end()
}

// fillRequest gives a request blocks to allocate, or none with an error.
func fillRequest(h *store.Hold, list *format.AllocList) error {
	// Transactions use up the free extents while the server's lists may still be full, and
	// deleted items free no blocks before they are merged.
	if h.SpareMeta() < mergeLeast {
		if err := h.DonateMeta(mergeDonation); err != nil {
			return fmt.Errorf("server: metadata blocks for a log merge: %w", err)
		}
	}
	_, err := h.FillMeta(list, min(h.SpareMeta(), mergeFill))
	if list.FirstNr >= mergeLeast {
		return nil
	}
	if err == nil {
		err = alloc.ErrNoSpace
	}
	return undone(fmt.Errorf("server: metadata blocks for a log merge: %w", err), dropList(h, list))
}

// dropList frees the blocks of a list that no mount got.
func dropList(h *store.Hold, list *format.AllocList) error {
	done, err := h.TakeMeta(list)
	if err == nil && !done {
		err = alloc.ErrAgain
	}
	return err
}
