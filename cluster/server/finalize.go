// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/text"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// A log merge may begin when no mount has a transaction open and all log trees
// with items are final: then whatever is written later has a greater sequence
// number than all that is merged. So the server quiesces the mounts: the first GET_LOG_TREES
// that finds a reason for a merge waits, the mounts with open transactions are asked to
// commit, and their next GET_LOG_TREES wait too. The last one makes all log trees final and
// starts the merge, in the commit that opens its own transaction. A request that waits for
// too long opens its transaction without a merge.
//
// When a log tree becomes final, its allocators move to the next one of the same mount, which
// is empty. The mount has no transaction open, so it learns of both only when it opens one.
// See doc/reference/protocol.md#merge-start.
const (
	// A log tree that is higher is merged. Where metadata is low, mergeHeightLow counts: a
	// tree of a single block would not free as much as a merge takes.
	mergeHeight    = 2
	mergeHeightLow = 1

	mergeWait      = 500 * time.Millisecond // the default wait for the commits of other mounts
	maxMergeWait   = 8 * time.Second        // the limit to which that wait grows after failed attempts
	quiescePoll    = 5 * time.Millisecond   // the first pause between two looks at the log trees
	maxQuiescePoll = 100 * time.Millisecond

	// After an attempt that failed, the next one begins quiesceBackoff times as long as it took
	// later, so that a mount that is stuck does not slow down all others.
	quiesceBackoff = 20

	// rotateRoom is more than the blocks that making one log tree final takes.
	rotateRoom = 40
)

// errTransOpen says that the caller has to wait for open transactions of other mounts.
var errTransOpen = errors.New("server: other mounts have open transactions")

// quiesce is the attempt to have no transaction open.
type quiesce struct {
	until    time.Time     // when waiting requests give up; zero: none waits
	next     time.Time     // when the next attempt may begin
	failures uint          // attempts since the last merge: each waits twice as long as the one before
	started  chan struct{} // closed when the merge starts; nil: no request waits
	asked    uint64        // transactions up to this sequence number were asked to commit
	forced   bool          // a merge is to start whatever there is to merge
}

// quiesceWait is the part of one GET_LOG_TREES in it.
type quiesceWait struct {
	until   time.Time // zero: it has not waited yet
	started <-chan struct{}
	ask     []format.Rid // mounts to be asked to commit
	pause   time.Duration
	over    bool // it has waited until the end without a merge
}

// forest is what the log trees of all mounts say about a merge.
type forest struct {
	final   bool         // there are some to be merged
	full    []format.Rid // mounts whose newest one has items and no open transaction
	open    []format.LogTrees
	orphans []format.Rid // rids that are not mounted and have one that is not final
}

// prepareMerge takes the step towards a log merge that comes before a mount's next
// transaction. lt is the mount's newest log tree. It returns errTransOpen if the
// caller has to wait. If done is false it has to commit and call again.
func (op *openTransReq) prepareMerge(h *store.Hold, lt *format.LogTrees) (done bool, err error) {
	l, m := op.l, &op.wait
	if m.over {
		return true, nil
	}
	if _, err := runningMerge(h); !errors.Is(err, syscall.ENOENT) {
		return err == nil, err // one runs
	}
	f, err := l.survey(h)
	if err != nil {
		return false, fmt.Errorf("server: look for log trees to merge: %w", err)
	}
	for _, rid := range f.orphans {
		l.log.Warn("orphan log tree belongs to no mount: the server merges it, no action is needed",
			"rid", text.Hex16(rid))
		if done, err := l.finalize(h, rid); err != nil || !done {
			return false, err
		}
		f.final = true
	}
	if !l.mergeDue(&f, lt) {
		return true, nil
	}
	if len(f.open) > 0 {
		return l.quiesceOrSkip(m, f.open)
	}
	for _, rid := range f.full {
		if alloc.NeedRoom(h, rotateRoom) != nil {
			return false, nil
		}
		if err := l.rotate(h, rid); err != nil {
			return false, err
		}
	}
	if alloc.NeedRoom(h, rotateRoom) != nil {
		return false, nil
	}
	return true, l.startMerge(h)
}

// mergeDue reports whether a merge is to start before the next transaction of the mount whose
// newest log tree is lt.
func (l *logTrees) mergeDue(f *forest, lt *format.LogTrees) bool {
	g := &l.quiesce
	if l.mergeForced() {
		g.forced, g.next = true, time.Time{}
	}
	if !f.final && !g.forced && !worthMerging(lt) && !time.Now().Before(g.until) {
		l.counters.live.LogMergeNoFinalized.Add(1)
		return false
	}
	return true
}

// worthMerging reports whether a mount's log tree is a reason for a merge.
func worthMerging(lt *format.LogTrees) bool {
	low := lt.MetaAvail.Flags&format.AllocFlagLow != 0
	return lt.ItemRoot.Height > mergeHeight || low && lt.ItemRoot.Height > mergeHeightLow
}

// survey looks at all log trees.
func (l *logTrees) survey(h *store.Hold) (f forest, err error) {
	var last format.LogTrees
	judge := func() {
		_, mounted := l.mounted[last.Rid]
		switch {
		case last.Nr == 0 || last.Flags&format.LogTreesFinalized != 0:
		case !mounted:
			f.orphans = append(f.orphans, last.Rid)
		case last.GetTransSeq > last.CommitTransSeq:
			f.open = append(f.open, last)
		case !last.ItemRoot.Ref.IsNull():
			f.full = append(f.full, last.Rid)
		}
	}
	err = store.WalkLogTrees(h.Cache, &h.Super().LogsRoot, func(lt *format.LogTrees) error {
		f.final = f.final || lt.Flags&format.LogTreesFinalized != 0 && !l.merge.damage.waits(lt)
		if lt.Rid != last.Rid {
			judge()
		}
		last = *lt
		return nil
	})
	judge()
	return f, err
}

// quiesceOrSkip decides whether a GET_LOG_TREES waits for the open transactions of other
// mounts, and which of them to ask for a commit. done is true if it does not wait.
func (l *logTrees) quiesceOrSkip(m *quiesceWait, open []format.LogTrees) (done bool, err error) {
	g, now := &l.quiesce, time.Now()
	switch {
	case len(l.space.requests) > 0: // these mounts have transactions open, and wait for this one
		return true, nil
	case !m.until.IsZero() && !now.Before(m.until):
		m.over = true
		l.counters.live.LogMergeWaitTimeout.Add(1)
		return true, nil
	case now.Before(g.until):
	case now.Before(g.next) || l.anyAway(open):
		return true, nil
	default:
		wait := l.mergeWait()
		wait = max(wait, min(wait<<min(g.failures, 10), maxMergeWait))
		g.failures++
		g.until, g.next = now.Add(wait), now.Add((1+quiesceBackoff)*wait)
		g.started = make(chan struct{})
	}
	if m.until.IsZero() {
		m.until = g.until
	}
	m.started = g.started
	for i := range open {
		if open[i].GetTransSeq > g.asked {
			m.ask = append(m.ask, open[i].Rid)
		}
	}
	g.asked = l.store.Seq()
	return false, errTransOpen
}

// anyAway reports whether one of the mounts has not greeted this server yet, so that it
// cannot commit soon.
func (l *logTrees) anyAway(open []format.LogTrees) bool {
	for i := range open {
		if l.away(open[i].Rid) {
			return true
		}
	}
	return false
}

// rotate makes the newest log tree of a mount final, which has no open
// transaction, and gives the mount an empty one with the same space.
func (l *logTrees) rotate(h *store.Hold, rid format.Rid) error {
	lt, _, err := h.LastLogTrees(rid)
	if err != nil {
		return err
	}
	if err := h.DirtyLogTrees(&lt, true); err != nil {
		return err
	}
	if err := l.rotateSrch(h, &lt); err != nil {
		return err
	}
	next := lt
	next.Nr++
	next.ItemRoot, next.BloomRef, next.InodeCountDelta, next.MaxItemSeq = format.BtreeRoot{}, format.BlockRef{}, 0, 0
	if err := h.DirtyLogTrees(&next, false); err != nil {
		return h.StoreLogTrees(&lt, err)
	}
	l.makeFinal(&lt)
	return h.StoreLogTrees(&lt, nil)
}

// makeFinal marks a log tree as final whose free blocks have another owner now.
func (l *logTrees) makeFinal(lt *format.LogTrees) {
	lt.MetaAvail, lt.MetaFreed = format.AllocList{}, format.AllocList{}
	lt.DataAvail, lt.DataFreed = format.AllocRoot{}, format.AllocRoot{}
	lt.DataAllocZoneBlocks, lt.DataAllocZones = 0, [16]uint64{}
	lt.Flags |= format.LogTreesFinalized
	lt.FinalizeSeq = l.store.NextSeq()
}

// finalize takes the allocators of the mount's open log tree and marks
// it as final. The item is stored in any case.
func (l *logTrees) finalize(h *store.Hold, rid format.Rid) (done bool, err error) {
	lt, exists, err := h.LastLogTrees(rid)
	if err != nil || !exists || lt.Flags&format.LogTreesFinalized != 0 {
		return err == nil, err
	}
	if err := h.DirtyLogTrees(&lt, true); err != nil {
		return false, err
	}
	done, err = l.empty(h, &lt)
	if done && err == nil {
		lt.CommitTransSeq = lt.GetTransSeq
		l.makeFinal(&lt)
		l.counters.live.ReclaimedOpenLogs.Add(1)
	}
	return done, h.StoreLogTrees(&lt, err)
}

// empty moves everything out of the item's allocators and its srch file,
// as far as the hold allows.
func (l *logTrees) empty(h *store.Hold, lt *format.LogTrees) (done bool, err error) {
	if err := l.rotateSrch(h, lt); err != nil {
		return false, err
	}
	for _, list := range []*format.AllocList{&lt.MetaFreed, &lt.MetaAvail} {
		if done, err := h.TakeMeta(list); err != nil || !done {
			return false, err
		}
	}
	for _, root := range []*format.AllocRoot{&lt.DataAvail, &lt.DataFreed} {
		done, err := h.MoveData(&h.Super().DataAlloc, root, alloc.MoveOptions{})
		if err != nil || !done {
			return false, err
		}
	}
	return true, nil
}

// startMerge starts the merge and wakes the requests that wait for it.
func (l *logTrees) startMerge(h *store.Hold) error {
	if err := l.merge.start(h); err != nil {
		return err
	}
	l.counters.live.LogMergeStart.Add(1)
	g := &l.quiesce
	if g.started != nil {
		close(g.started)
	}
	*g = quiesce{asked: g.asked}
	return nil
}

// begin opens the transaction, after waiting for other mounts if there is a log
// merge to be started.
func (op *openTransReq) begin(ctx context.Context) error {
	for {
		op.opened = false
		err := op.l.store.Update(ctx, op.start)
		if errors.Is(err, errTransOpen) {
			err = op.l.waitForQuiesce(ctx, &op.wait)
		}
		if err != nil || op.opened {
			return err
		}
	}
}

// waitForQuiesce asks mounts to commit and waits a little, at most until a merge
// starts. Only the log trees say whether they have: a response means that the mount got the
// request, and a mount that cannot be asked commits before long by itself.
func (l *logTrees) waitForQuiesce(ctx context.Context, m *quiesceWait) error {
	for _, rid := range m.ask {
		if err := l.askCommit(rid); err != nil {
			l.log.Debug("mount is not asked to commit", "rid", text.Hex16(rid), "err", err)
		}
	}
	m.ask = m.ask[:0]
	m.pause = min(max(m.pause*3/2, quiescePoll), maxQuiescePoll)
	timer := time.NewTimer(min(m.pause, time.Until(m.until)))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-m.started:
	case <-ctx.Done():
		return ctx.Err()
	case <-l.ctx.Done():
		return errStopped
	}
	return nil
}
