// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/stats"
	"scoutfs/base/text"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// logTrees opens and commits the transactions of mounts. Each mount writes its transactions to
// a log tree of its own. The fields below mounted are guarded by the store, as is the map.
type logTrees struct {
	store *store.Store
	space *space
	merge *merger
	ctx   context.Context // ends with the server
	log   *slog.Logger
	rare  *stats.RateLog

	counters     *Counters
	mergeWait    func() time.Duration // Options.MergeWait
	mergeForced  func() bool          // Options.ForceMerge
	rotateForced func() bool          // Options.ForceRotate

	checkMounted func(rid format.Rid) error // returns an error for a mount that was reclaimed
	onChange     func()                     // see Options
	away         func(rid format.Rid) bool  // reports whether a mount has not greeted this server yet
	askCommit    func(rid format.Rid) error // sends SYNC_LOG_TREES
	reclaims     func() bool                // reports whether blocks of dead mounts will be free soon

	onDurable func(rid format.Rid, seq uint64) // is called when the commit of a transaction is durable

	laggards laggards

	reopens sync.Map // the set of rids that greeted with format.NetGreetingReopen
	early   sync.Map // maps a rid to its *earlyTrans

	mounted     map[format.Rid]format.MountedClient
	ended       map[format.Rid]bool // mounts whose records are being replayed, and which may not commit
	quiesce     quiesce
	forceRotate atomic.Bool // Options.ForceRotate has fired, and no search log was rotated since
}

// openTransReq is a GET_LOG_TREES, which may take several commits.
type openTransReq struct {
	l      *logTrees
	rid    format.Rid
	lt     format.LogTrees
	opened bool // lt is open
	again  bool // it was open before, so the mount may know what is in it
	more   bool // a part of the work is left
	wait   quiesceWait
	keep   uint64 // data blocks that the mount keeps when it donates; 0: not decided

	withheld bool // a trim has kept data blocks from it
}

// open opens a transaction of a mount, or returns the one that is open
// already. See doc/reference/protocol.md#get_log_trees.
func (l *logTrees) open(ctx context.Context, rid format.Rid) (format.LogTrees, error) {
	if lt, ok := l.takeEarly(rid); ok {
		return lt, nil
	}
	op := openTransReq{l: l, rid: rid}
	reclaims := l.reclaims()
	err := op.run(ctx)
	for turn := 0; turn < 2 && errors.Is(err, alloc.ErrNoSpace); turn++ {
		// Freed blocks, also this mount's, can be allocated once both pairs of lists had
		// their turn. There may be no other commits: other mounts may wait for blocks as well.
		if err = l.store.Update(ctx, func(*store.Hold) error { return nil }); err == nil {
			err = op.run(ctx)
		}
	}
	seq := op.lt.GetTransSeq
	if err != nil {
		seq = 0
	}
	l.space.transactionOpened(rid, seq)
	if errors.Is(err, alloc.ErrNoSpace) {
		err = l.space.requestSpace(ctx, rid, true, func(bool) error { return op.run(ctx) })
	}
	if err == nil && op.lowOnData() {
		err = op.requestData(ctx)
		if errors.Is(err, alloc.ErrNoSpace) {
			err = nil // there is much to do without data blocks
		}
	}
	if reclaims && errors.Is(err, alloc.ErrNoSpace) {
		l.rare.Warn("no blocks", "mount has no metadata blocks before those of dead mounts are reclaimed: it waits; "+
			"see scoutfs quorum-status if that lasts", "rid", text.Hex16(rid))
		err = fmt.Errorf("server: %v: %w", err, syscall.ENOMEM) // ENOSPC would make a new mount give up
	}
	return op.lt, err
}

// run opens the transaction and does all of the refilling.
func (op *openTransReq) run(ctx context.Context) error {
	err := op.begin(ctx)
	for err == nil && op.more {
		err = op.l.store.Update(ctx, op.proceed)
	}
	return err
}

// requestData gets data blocks from a trim that has withheld them, or from other mounts.
func (op *openTransReq) requestData(ctx context.Context) error {
	sp := op.l.space
	defer sp.pauseTrim(ctx)()
	if op.withheld {
		if err := op.refill(ctx, true); !errors.Is(err, alloc.ErrNoSpace) {
			return err
		}
	}
	return sp.requestSpace(ctx, op.rid, false, func(last bool) error { return op.refill(ctx, last) })
}

// lowOnData reports whether other mounts should be asked for data blocks: not if one has just
// asked this mount.
func (op *openTransReq) lowOnData() bool {
	return !op.again && op.keep == 0 && op.lt.DataAvail.TotalLen < shareFew
}

// refill looks again whether there are data blocks for the open transaction. It fails
// with ErrNoSpace if there are few, or unless last, as other mounts may still donate more.
func (op *openTransReq) refill(ctx context.Context, last bool) error {
	for op.more = true; op.more; {
		if err := op.l.store.Update(ctx, op.proceed); err != nil {
			return err
		}
	}
	if n := op.lt.DataAvail.TotalLen; n < shareFew || n < shareEnough && !last {
		return alloc.ErrNoSpace
	}
	return nil
}

// start opens the transaction and does a hold's worth of refilling. If opened is
// false without an error it must be called again after the commit.
func (op *openTransReq) start(h *store.Hold) error {
	l := op.l
	if err := l.checkMounted(op.rid); err != nil {
		return err
	}
	lt, _, err := nextLogTrees(h, op.rid)
	if err != nil || lt.GetTransSeq > lt.CommitTransSeq {
		op.lt, op.opened, op.again = lt, err == nil, err == nil
		return err
	}
	if done, err := op.prepareMerge(h, &lt); err != nil || !done {
		return err
	}
	lt, exists, err := nextLogTrees(h, op.rid) // it may be final now
	if err != nil {
		return err
	}
	if err := h.DirtyLogTrees(&lt, exists); err != nil {
		return err
	}
	err = op.fill(h, &lt)
	if err == nil {
		lt.GetTransSeq = l.store.NextSeq()
	}
	op.lt, op.opened = lt, err == nil
	return h.StoreLogTrees(&lt, err)
}

// nextLogTrees returns the log tree that the mount's next transaction goes
// to, or that has the open one. exists is false if it is not stored yet.
func nextLogTrees(h *store.Hold, rid format.Rid) (lt format.LogTrees, exists bool, err error) {
	lt, exists, err = h.LastLogTrees(rid)
	switch {
	case err != nil:
	case !exists:
		lt = format.LogTrees{Rid: rid, Nr: 1}
	case lt.Flags&format.LogTreesFinalized != 0:
		lt, exists = format.LogTrees{Rid: rid, Nr: lt.Nr + 1}, false
	case lt.GetTransSeq < lt.CommitTransSeq:
		err = fmt.Errorf("server: log trees of %s: opened at %d, committed at %d: %w",
			text.Hex16(rid), lt.GetTransSeq, lt.CommitTransSeq, syscall.EINVAL)
	}
	return lt, exists, err
}

// proceed does another hold's worth for the transaction that start opened.
func (op *openTransReq) proceed(h *store.Hold) error {
	lt, exists, err := h.LastLogTrees(op.rid)
	if err != nil {
		return err
	}
	if !exists || lt.Nr != op.lt.Nr || lt.GetTransSeq != op.lt.GetTransSeq || lt.CommitTransSeq == lt.GetTransSeq {
		return fmt.Errorf("server: log trees of %s changed while they were opened: %w", text.Hex16(op.rid), syscall.EIO)
	}
	if err := h.DirtyLogTrees(&lt, true); err != nil {
		return err
	}
	err = op.fill(h, &lt)
	op.lt = lt
	return h.StoreLogTrees(&lt, err)
}

// fill takes what the mount freed and gives it blocks to allocate, as far as
// the hold allows. See doc/reference/protocol.md#block-flow.
func (op *openTransReq) fill(h *store.Hold, lt *format.LogTrees) error {
	l := op.l
	if _, err := h.TakeMeta(&lt.MetaFreed); err != nil {
		return err
	}
	freedDone, err := h.MoveData(&h.Super().DataAlloc, &lt.DataFreed, alloc.MoveOptions{})
	if err != nil {
		return err
	}
	metaDone, err := l.space.fillMeta(h, lt)
	if err != nil {
		return err
	}
	dataDone, err := l.space.fillData(h, lt, &op.keep)
	if err != nil {
		return err
	}
	op.withheld = l.space.window != nil
	op.more = !freedDone || !metaDone || !dataDone
	return recordZones(h, lt)
}

// commit records what a mount's transaction has written. Repeating it
// does nothing. See doc/reference/protocol.md#commit_log_trees.
func (l *logTrees) commit(ctx context.Context, rid format.Rid, lt *format.LogTrees) error {
	seq := lt.GetTransSeq
	err := l.store.Update(ctx, func(h *store.Hold) error { return l.recordOwn(h, rid, lt, l.srchRotated) })
	if err == nil {
		l.confirmReopen(rid)
		l.onDurable(rid, seq)
	}
	return err
}

// recordOwn is record for the mount's own commit, which comes too late once a replay has begun.
func (l *logTrees) recordOwn(h *store.Hold, rid format.Rid, lt *format.LogTrees, rotated func()) error {
	if l.ended[rid] {
		return notMounted(rid)
	}
	return l.record(h, rid, lt, rotated)
}

// record is the change that commit makes. It calls rotated if that rotates the search log.
func (l *logTrees) record(h *store.Hold, rid format.Rid, lt *format.LogTrees, rotated func()) error {
	if err := l.checkMounted(rid); err != nil {
		return err
	}
	if lt.Rid != rid {
		return fmt.Errorf("server: mount %s commits log trees of %s: %w", text.Hex16(rid),
			text.Hex16(lt.Rid), syscall.EIO)
	}
	key := format.KeyLogTrees(rid, lt.Nr)
	it, err := btree.Lookup(h.Cache, &h.Super().LogsRoot, &key, nil)
	if errors.Is(err, btree.ErrNotFound) {
		// The commit was made by a server that could not respond, and merged since.
		if last, _, lerr := h.LastLogTrees(rid); lerr == nil && last.Nr > lt.Nr &&
			last.CommitTransSeq >= lt.GetTransSeq {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("server: log trees of %s: %w", text.Hex16(rid), err)
	}
	stored, err := store.Value[format.LogTrees](h.Cache, &it)
	switch {
	case err != nil:
		return err
	case stored.CommitTransSeq == lt.GetTransSeq && (stored.GetTransSeq == lt.GetTransSeq || l.mayReopen(rid)):
		return nil
	case stored.GetTransSeq != lt.GetTransSeq:
		return fmt.Errorf("server: mount %s commits transaction %d, open is %d: %w",
			text.Hex16(rid), lt.GetTransSeq, stored.GetTransSeq, syscall.EIO)
	}
	if err := h.DirtyLogTrees(&stored, true); err != nil {
		return err
	}
	if l.onChange != nil && lt.ItemRoot != stored.ItemRoot {
		l.onChange()
	}
	// The server decides these fields, not the mount.
	lt.Flags, lt.FinalizeSeq = stored.Flags, stored.FinalizeSeq
	lt.DataAllocZoneBlocks, lt.DataAllocZones = stored.DataAllocZoneBlocks, stored.DataAllocZones
	if l.srchDue(lt) {
		if err := moveSrchLog(h, lt); err != nil {
			return err
		}
		rotated()
	}
	lt.CommitTransSeq = lt.GetTransSeq
	// After a failover its items may have the number of a lock of which this server has
	// not heard yet. What is written after a merge of them has to be newer.
	l.store.RaiseSeq(lt.MaxItemSeq)
	l.laggards.committed(lt.Rid)
	l.reopen(h, lt)
	return h.StoreLogTrees(lt, nil)
}

// srchDue reports whether the search log of lt is to be rotated. It takes note of the trigger for
// that.
func (l *logTrees) srchDue(lt *format.LogTrees) bool {
	if lt.SrchFile.Blocks == 0 || lt.SrchFile.Ref.IsNull() {
		return false
	}
	if lt.SrchFile.Blocks < format.SrchRotateBlocks && l.rotateForced() {
		l.forceRotate.Store(true)
	}
	return lt.SrchFile.Blocks >= format.SrchRotateBlocks || l.forceRotate.Load()
}

// srchRotated records that a search log was rotated.
func (l *logTrees) srchRotated() {
	l.forceRotate.Store(false)
	l.counters.live.SrchRotateLog.Add(1)
}

// rotateSrch moves the log file of an item to the tree of srch files. On
// error nothing has changed. Once it is moved the item must be stored.
// See doc/reference/protocol.md#commit_log_trees.
func (l *logTrees) rotateSrch(h *store.Hold, lt *format.LogTrees) error {
	if lt.SrchFile.Ref.IsNull() {
		return nil
	}
	err := moveSrchLog(h, lt)
	if err == nil {
		l.srchRotated()
	}
	return err
}

// moveSrchLog is the change of the trees that rotateSrch makes.
func moveSrchLog(h *store.Hold, lt *format.LogTrees) error {
	key := format.KeySrchLog(lt.SrchFile.Ref.Blkno)
	// A file that is there already was rotated by a server that could not respond.
	if err := h.Force(&h.Super().SrchRoot, &key, format.Bytes(&lt.SrchFile)); err != nil {
		return fmt.Errorf("server: rotate srch log: %w", err)
	}
	lt.SrchFile = format.SrchFile{}
	return nil
}

// lastSeq is a sequence number so small that no transaction that can still
// commit has one that is not greater. See doc/reference/protocol.md#get_last_seq.
func (l *logTrees) lastSeq() (last uint64, err error) {
	l.store.Lock()
	defer l.store.Unlock()
	// The next server goes on from the last super, so all up to that is not enough.
	last = min(l.store.Seq()-1, l.store.Written().Seq)
	open, newest := make(map[format.Rid]uint64), uint64(0)
	err = store.WalkLogTrees(l.store.Cache(), &l.store.Super().LogsRoot, func(lt *format.LogTrees) error {
		newest = max(newest, lt.MaxItemSeq)
		if _, mounted := l.mounted[lt.Rid]; mounted && lt.GetTransSeq > lt.CommitTransSeq {
			open[lt.Rid] = lt.GetTransSeq
			last = min(last, lt.GetTransSeq-1)
		}
		return nil
	})
	if err == nil {
		l.laggards.update(open, newest)
	}
	return last, err
}
