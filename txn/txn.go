// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"cmp"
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
	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// Service has the requests of a mount to the server. The rpc client implements it;
// tests may implement it with the server directly. A call blocks until its response
// arrives, the context ends, or the connection is closed for good.
type Service interface {
	AllocInodes(ctx context.Context, count uint64) (format.NetInoRange, error)
	GetLogTrees(ctx context.Context) (format.LogTrees, error)
	CommitLogTrees(ctx context.Context, lt *format.LogTrees) error
	GetLogMerge(ctx context.Context) (format.MergeRequest, error)         // ENOENT: no work
	CommitLogMerge(ctx context.Context, comp *format.MergeComplete) error // ENOENT: done before
	GetSrchCompact(ctx context.Context) (format.SrchCompact, error)       // Nr 0: no work
	CommitSrchCompact(ctx context.Context, c *format.SrchCompact) error   // ENOENT: done before
	GetRoots(ctx context.Context) (format.NetRoots, error)
	GetLastSeq(ctx context.Context) (uint64, error)
	Statfs(ctx context.Context) (format.NetStatfs, error)
}

// IntentService lets an engine write intent records. See doc/reference/protocol.md#intent-log.
type IntentService interface {
	// PermitRecords asks the server whether the open transaction may write records.
	PermitRecords(ctx context.Context, seq uint64) bool
	// ConfirmRecord follows the flush of a record. It fails if the mount may have been fenced.
	ConfirmRecord() error
}

// Options configure an [Engine]. Cache, Data and Service are needed. Both devices must refuse all
// requests once they have failed a flush, since the engine repeats a commit that fails.
type Options struct {
	Cache          *block.Cache  // the blocks of the metadata device
	Data           block.Device  // flushed before each commit
	Service        Service       // the server
	Rid            format.Rid    // this mount's rid, which its log trees must have; 0 accepts any
	ItemBudget     int64         // bytes of cached items, at least 256 KiB; default 256 MiB
	CommitInterval time.Duration // longest life of a transaction with changes; default 10 s
	RetryPause     time.Duration // the pause between attempts of a failing commit; default 2 s
	MergePoll      time.Duration // how often an idle mount asks for a log merge; default 5 s
	// called for each piece of a merge; true ends it after one item; for tests; default: never
	MergeOne func() bool
	Log      *slog.Logger // default: discards

	// CompactDelay is the interval between requests for work on srch files while there is
	// none. Default: 10 s.
	CompactDelay func() time.Duration

	// Intents is for an engine whose Data is a [block.Writeback]. Default: only commits are
	// durable.
	Intents IntentService

	ReadOnly bool // no transaction is opened, and each operation fails with EROFS

	PadLogs, StopMerge func() bool // hooks for tests, see [srch.CompactOptions]
}

func (o Options) withDefaults() Options {
	if o.ItemBudget <= 0 {
		o.ItemBudget = 256 << 20
	}
	if o.CommitInterval <= 0 {
		o.CommitInterval = 10 * time.Second
	}
	if o.RetryPause <= 0 {
		o.RetryPause = 2 * time.Second
	}
	if o.MergePoll <= 0 {
		o.MergePoll = 5 * time.Second
	}
	if o.CompactDelay == nil {
		o.CompactDelay = func() time.Duration { return 10 * time.Second }
	}
	if o.MergeOne == nil {
		o.MergeOne = func() bool { return false }
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return o
}

// Engine is the transactions and the item cache of one mount. All its methods
// may be called by many goroutines.
type Engine struct {
	onDurable atomic.Pointer[func(epoch uint64)] // see OnDurable

	o         Options
	rare      *stats.RateLog // logs errors that repeat until their cause is gone
	cache     *itemCache
	forest    forest
	admission admission
	ctx       context.Context // ends with Abort; for calls without a context of a caller
	cancel    context.CancelFunc
	dead      atomic.Bool
	loop      sync.WaitGroup

	working    context.Context // ends with Close and Abort; for work in the background
	stopWork   context.CancelFunc
	work       syncs.Gate      // pauses merges and compactions
	mergeDue   chan struct{}   // signals that a merge has probably begun; capacity 1
	compactDue chan struct{}   // signals that CompactDelay has changed; capacity 1
	complained map[string]bool // why compactions failed, as logged; only compactLoop uses it

	seq    atomic.Uint64 // the sequence number of the open transaction
	treeNr atomic.Uint64 // the number of that transaction's log tree

	mergeFailed bool // the last piece of a merge has failed; only mergeLoop uses it
	damaged     damagedBlocks

	skipJoint bool // a device failed in the last commit, or was too slow for a joint one; only commitLoop uses it

	gatherer      gatherer
	idle          idleState
	mounts        atomic.Uint64 // how many mounts have a log tree; 0 until they are counted
	mountsCounted time.Time     // only Open and commitLoop use it

	bloomMu sync.Mutex
	blooms  []format.Key // lock start keys whose bits have yet to be set; guarded by bloomMu

	intents  intentLog
	recorder recorder

	space space
	stats liveCounters
}

// space has the log tree and the allocators of the open transaction.
type space struct {
	mu       syncs.Mutex
	tree     btree.Tx           // guarded by mu
	pair     *alloc.Pair        // tree's allocator; guarded by mu
	data     *alloc.Data        // data blocks; guarded by mu
	lt       format.LogTrees    // the log trees that the server has opened; guarded by mu
	frees    []extent           // data blocks whose Free failed so far; guarded by mu
	reserved int                // data extents that holders will free; guarded by mu
	undone   int                // allocations taken back in this transaction; guarded by mu
	retry    dataRetry          // guarded by mu
	srch     []format.SrchEntry // entries that the commit appends to the search log; guarded by mu
	inodes   int64              // made minus deleted; guarded by mu
	broken   error              // the trees in memory contradict each other; guarded by mu

	roomAvail atomic.Int64 // metadata blocks that can still be allocated
	roomFreed atomic.Int64 // metadata blocks that can still be freed
	dataAvail atomic.Uint64
	reserve   atomic.Int64 // metadata blocks that the commit itself may need besides items
	metaLow   atomic.Bool
	mayRename atomic.Bool               // see hasRoomForRenames
	opened    atomic.Pointer[time.Time] // the time at which the transaction was opened
	dataLow   atomic.Bool
	spent     atomic.Bool // an operation could not get space and waits for the next transaction

	finished chan format.Ino // see [Engine.FinishFile]; received only under mu
}

// extent is n data blocks from start.
type extent struct {
	start format.Blkno
	n     uint64
}

// Open opens the mount's first transaction, which takes as long as the server
// needs, and starts the engine. Errors of the server are retried until ctx is
// done, except for ENOSPC: the metadata device is too full for another mount.
func Open(ctx context.Context, o Options) (*Engine, error) {
	e := newEngine(o)
	o.Cache.Events().Items.Store(&e.cache.count)
	if o.ReadOnly {
		return e.openReadOnly(ctx)
	}
	if err := e.openTrans(ctx); err != nil {
		e.cancel()
		if errors.Is(err, syscall.ENOSPC) {
			return nil, fmt.Errorf("txn: open: the metadata device has no space for another mount: %w", err)
		}
		return nil, fmt.Errorf("txn: open: %w", err)
	}
	e.loop.Go(e.commitLoop)
	e.loop.Go(e.mergeLoop)
	e.loop.Go(e.compactLoop)
	return e, nil
}

// newEngine returns an engine without a transaction.
func newEngine(o Options) *Engine {
	o = o.withDefaults()
	e := &Engine{o: o, rare: stats.NewRateLog(o.Log), cache: &itemCache{budget: o.ItemBudget}}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	e.working, e.stopWork = context.WithCancel(e.ctx)
	e.mergeDue, e.compactDue = make(chan struct{}, 1), make(chan struct{}, 1)
	e.complained = make(map[string]bool)
	e.mountsCounted = time.Now()
	e.forest.init(o.Cache)
	e.admission.init()
	e.intents.epoch.Store(1)
	if o.Intents != nil {
		e.recorder.data = o.Data.(*block.Writeback)
	}
	w := o.Cache.NewWriter()
	e.space.pair = alloc.NewPair(o.Cache, w, format.AllocList{}, format.AllocList{})
	e.space.data = alloc.NewData(format.AllocRoot{}, format.AllocRoot{})
	e.space.finished = make(chan format.Ino, maxFinished)
	e.space.tree = btree.Tx{Cache: o.Cache, Writer: w, Alloc: e.space.pair}
	return e
}

// Close commits the open transaction, returns unfinished merges and compactions to the
// server, ends the engine and frees its memory. No operation may be open or start any
// more. It waits for the commit until that succeeds, ctx is done, or Abort is called.
func (e *Engine) Close(ctx context.Context) error {
	e.admission.finish()
	e.stopWork()
	ended := make(chan struct{})
	go func() {
		e.loop.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-ctx.Done():
		return fmt.Errorf("txn: close: %w", syscall.EINTR)
	}
	if e.dead.Load() {
		return fmt.Errorf("txn: close: %w", syscall.ENOLINK)
	}
	e.cancel()
	e.space.mu.Lock()
	defer e.space.mu.Unlock()
	e.space.pair.Close()
	e.cache.drop(pkeyMin, pkeyMax)
	return nil
}

// Abort ends the engine for a forced unmount: it writes and sends nothing any more,
// and all present and later calls fail with ENOLINK. Uncommitted changes are lost.
// It does not wait.
func (e *Engine) Abort() {
	e.dead.Store(true)
	e.cancel()
	e.admission.fail()
}

// Seq is the sequence number of the open transaction. While a hold lasts it
// does not change.
func (e *Engine) Seq() uint64 { return e.seq.Load() }

// wait waits for ch. It fails with EINTR when ctx is done, ENOLINK after Abort
// and ESHUTDOWN after Close.
func (e *Engine) wait(ctx context.Context, ch <-chan struct{}) error {
	// Done may have to start a goroutine, which a short wait should not pay for.
	if c, ok := ctx.(interface{ Interrupted() <-chan struct{} }); ok {
		select {
		case <-ch:
			return nil
		case <-c.Interrupted():
		case <-e.ctx.Done():
		}
	}
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
	case <-e.ctx.Done():
	}
	return e.over(ctx)
}

// pause waits for a while, with the errors of wait.
func (e *Engine) pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
	case <-e.ctx.Done():
	}
	return e.over(ctx)
}

// over returns why a wait ended early: the end of the engine or that of ctx.
func (e *Engine) over(ctx context.Context) error {
	switch {
	case e.dead.Load():
		return syscall.ENOLINK
	case e.ctx.Err() != nil:
		return syscall.ESHUTDOWN
	case ctx.Err() != nil:
		return syscall.EINTR
	}
	return nil
}

// OnDurable has fn called with each epoch whose changes have become durable, before any caller
// learns of that. Those of all earlier epochs are durable too. fn must not block.
func (e *Engine) OnDurable(fn func(epoch uint64)) { e.onDurable.Store(&fn) }

func (e *Engine) noteDurable(epoch uint64) {
	if fn := e.onDurable.Load(); fn != nil {
		(*fn)(epoch)
	}
}
