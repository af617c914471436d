// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"time"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// Limits of the work on one request. See doc/reference/protocol.md#merge-work.
const (
	mergeDirty = 64 << 20 >> format.LargeShift // blocks that are written for it
	// blocks that must be left to allocate and to free: more than one leaf takes
	mergeRoom = 32

	// yieldItems is the number of items after which the merge yields the CPU to operations.
	yieldItems = 64
)

// MergeCounts is what merges of log trees have done, as counters that begin with
// btree_. See doc/reference/interfaces.md#counters.
type MergeCounts struct {
	Merge              int64 // requests
	MergeWalk          int64
	MergeInsert        int64
	MergeUpdate        int64
	MergeDelete        int64
	MergeDropOld       int64 // versions of items that a newer one replaced
	MergeDeltaCombined int64
	MergeDeltaNull     int64 // totals that became zero
	MergeAllocLow      int64 // requests that ended early because few blocks were left
	MergeDirtyLimit    int64 // requests that ended early because they had written too many blocks
}

// mergeLoop does pieces of the log merges that the server has begun: it requests the next
// piece at once while there are any. See doc/reference/protocol.md#merge-requests.
func (e *Engine) mergeLoop() {
	poll := time.NewTicker(e.o.MergePoll)
	defer poll.Stop()
	for {
		select {
		case <-poll.C:
		case <-e.mergeDue:
		case <-e.working.Done():
			return
		}
		for e.doPiece(e.mergePiece) {
		}
	}
}

// mergePiece gets one piece of a merge from the server, does it and sends the result. It
// returns false if it is to wait before the next one. Close ends the work early, but not the calls,
// so that the server need not reclaim the piece.
func (e *Engine) mergePiece() bool {
	req, err := e.o.Service.GetLogMerge(e.ctx)
	if err != nil {
		if !errors.Is(err, syscall.ENOENT) && e.ctx.Err() == nil {
			e.o.Log.Warn("cannot get log trees to merge from the server: see scoutfs quorum-status if it repeats",
				"error", err)
		}
		return false
	}
	comp := format.MergeComplete{
		Start: req.Start, End: req.End, Rid: req.Rid, Seq: req.Seq, Flags: format.MergeCompleteError,
	}
	inputs, err := e.mergeInputs(&req)
	if err == nil {
		var n MergeCounts
		comp, n, err = mergeLogs(e.working, e.o.Cache, &req, inputs, e.o.MergeOne())
		e.stats.merged(&n)
	}
	if err != nil && e.working.Err() == nil {
		e.o.Log.Error("merging log trees failed, the server will assign the work again: if it repeats, "+
			"unmount everywhere and run scoutfs check", "error", err)
	}
	gave := e.giveBack("merging log trees", func() error { return e.o.Service.CommitLogMerge(e.ctx, &comp) })
	// After a failure the server looks for damage, and may have other work at once.
	first := !e.mergeFailed && (errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ESTALE))
	e.mergeFailed = err != nil
	return gave == nil && (err == nil || first)
}

// mergeInputs finds the log trees that take part in a merge. Commits replace the list
// of log trees that the request names, but while the request is out they leave its
// inputs alone, so that a newer list is as good. See doc/reference/format.md#log-merges.
func (e *Engine) mergeInputs(req *format.MergeRequest) (roots []format.BtreeRoot, err error) {
	for list := req.LogsRoot; ; {
		roots = roots[:0]
		err = walkLogTrees(e.o.Cache, &list, func(lt *format.LogTrees) {
			if lt.MergeInput(req.InputSeq) && lt.ItemRoot.Height > 0 {
				roots = append(roots, lt.ItemRoot)
			}
		})
		if !errors.Is(err, syscall.ESTALE) {
			return roots, err
		}
		now, rerr := e.o.Service.GetRoots(e.working)
		if rerr != nil || now.LogsRoot == list {
			return nil, cmp.Or(rerr, err)
		}
		list = now.LogsRoot
	}
}

// logMerge is the work on one merge request. It allocates only blocks that came with the
// request, and the blocks that it frees are not reused before the server has used the
// result. So it never changes trees that the volume's super block refers to.
type logMerge struct {
	ctx   context.Context // when it is done, the merge ends early
	cache *block.Cache
	req   *format.MergeRequest
	one   bool // end after the first item

	pair *alloc.Pair
	tree btree.Tx
	root format.BtreeRoot
	out  *bulk
	full bool // enough blocks are dirty to be written

	in    *logInputs
	items []*btree.Item // a window of them
	at    int           // items before it were given to the tree
	ahead int           // the leaves for items before it are in memory
	any   bool          // items were merged
	cut   bool          // there may be more
	err   error         // the error from reading the log trees

	count   MergeCounts
	changes btree.MergeCounts
}

// mergeLogs merges items of final log trees into a part of the filesystem tree, as
// the request says, and returns the result for the server. If that has the flag for an
// error, err is the reason. After ctx is done it soon returns the items merged so far or an
// error. Merged items are durable when it returns.
func mergeLogs(
	ctx context.Context, cache *block.Cache, req *format.MergeRequest, inputs []format.BtreeRoot, one bool,
) (c format.MergeComplete, n MergeCounts, err error) {
	w := cache.NewWriter()
	m := logMerge{
		ctx: ctx, cache: cache, req: req, one: one, root: req.Root,
		in:   newLogInputs(cache, inputs, &req.Start, &req.End),
		pair: alloc.NewPair(cache, w, req.MetaAvail, req.MetaFreed), out: &bulk{w: w},
	}
	defer m.pair.Close()
	m.tree = btree.Tx{Cache: cache, Writer: w, Alloc: m.pair}
	c = format.MergeComplete{Start: req.Start, End: req.End, Rid: req.Rid, Seq: req.Seq}
	remain, done, err := m.run()
	if err != nil {
		w.Discard()
		c.Flags = format.MergeCompleteError
		return c, m.counts(), fmt.Errorf("txn: merge log trees from %v to %v: %w", req.Start, req.End, err)
	}
	if !done {
		c.Flags, c.Remain = format.MergeCompleteRemain, remain
	}
	c.Root, c.MetaAvail, c.MetaFreed = m.root, m.pair.Avail(), m.pair.Freed()
	return c, m.counts(), nil
}

// run merges, and makes the result durable. If it had to stop, remain is the first
// key that was not merged.
func (m *logMerge) run() (remain format.Key, done bool, err error) {
	o := btree.MergeOptions{Subtree: m.req.Flags&format.MergeRequestSubtree != 0, Stop: m.stop, Counts: &m.changes}
	for more := true; more; more = m.full {
		m.full = false
		remain, done, err = m.tree.MergeItems(&m.root, o, m.next)
		if err = cmp.Or(err, m.err); err != nil {
			return remain, false, err
		}
		if m.full {
			m.at-- // the tree did not take the last one
			if err := m.out.write(); err != nil {
				return remain, false, err
			}
		}
	}
	if last := m.last(); m.cut && last != m.req.End {
		remain, done = last.Inc(), false
	}
	if err := m.out.finish(); err != nil {
		return remain, false, err
	}
	return remain, done, nil
}

// next gives the tree one item after the other.
func (m *logMerge) next() (*btree.Item, bool) {
	if m.any && (m.one || m.at == len(m.items) && m.ctx.Err() != nil) {
		m.cut = true
		return nil, false
	}
	if m.at == len(m.items) {
		m.at, m.ahead = 0, 0
		if m.items, m.err = m.in.window(m.ctx, m.items); len(m.items) == 0 {
			return nil, false
		}
	}
	if m.at == m.ahead {
		m.ahead += btree.ReadAhead(m.cache, &m.root, m.items[m.at:])
	}
	if m.at%yieldItems == 0 {
		runtime.Gosched()
	}
	m.at++
	m.any = true
	return m.items[m.at-1], true
}

// last is the key of the last item that the tree was given.
func (m *logMerge) last() format.Key {
	if m.at == 0 {
		return format.Key{}
	}
	return m.items[m.at-1].Key
}

// stop reports whether to end before the next leaf. It never ends before the first one, so
// that every request makes progress.
func (m *logMerge) stop() bool {
	all := m.out.wrote + m.tree.Writer.DirtyBlocks()
	avail, freed := m.pair.Room()
	switch {
	case all == 0:
		return false
	case min(avail, freed) < mergeRoom:
		m.count.MergeAllocLow = 1
	case all >= mergeDirty:
		m.count.MergeDirtyLimit = 1
	case m.ctx.Err() != nil:
	default:
		m.full = m.out.due()
		return m.full
	}
	return true
}

func (m *logMerge) counts() MergeCounts {
	n, did := m.count, &m.changes
	n.Merge, n.MergeWalk = 1, did.Walks
	n.MergeInsert, n.MergeUpdate, n.MergeDelete = did.Inserts, did.Updates, did.Deletes
	n.MergeDeltaCombined, n.MergeDeltaNull = did.Combined, did.Null
	n.MergeDropOld = m.in.dropped
	n.MergeDeltaCombined += m.in.combined
	n.MergeDeltaNull += m.in.null
	return n
}
