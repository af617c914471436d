// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/invariants"
	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// Sync commits everything that operations did before the call and returns when
// that is durable. Calls at the same time share a commit, so the caller must hold no cluster lock.
// It fails with EINTR when ctx is done, and ENOLINK after Abort. See
// doc/reference/semantics.md#fsync.
func (e *Engine) Sync(ctx context.Context) error { return e.awaitCommit(ctx, e.admission.requestSync) }

// Commit is Sync, except that it never waits for other callers.
func (e *Engine) Commit(ctx context.Context) error {
	return e.awaitCommit(ctx, func() *run { return e.admission.requestCommit(false) })
}

func (e *Engine) awaitCommit(ctx context.Context, request func() *run) error {
	if e.dead.Load() {
		return syscall.ENOLINK
	}
	r := request()
	if r == nil {
		return nil
	}
	if err := e.wait(ctx, r.done); err != nil {
		return err
	}
	return r.err
}

// SyncAsync starts a commit, also of an empty transaction, and does not wait.
func (e *Engine) SyncAsync() { e.admission.requestCommit(true) }

// commitLoop runs all flushes and commits. It commits when that is wanted, recordLife after the
// first record of a transaction, and CommitInterval after the last commit unless the volume is
// idle.
func (e *Engine) commitLoop() {
	timer := time.NewTimer(e.o.CommitInterval)
	defer timer.Stop()
	for {
		select {
		case <-e.admission.kickFlush:
			isFirst := e.recorder.blocks == nil
			e.flush()
			if isFirst && e.recorder.blocks != nil {
				timer.Reset(min(recordLife, e.o.CommitInterval))
			}
			continue
		case <-e.admission.kick:
			e.gather()
		case <-timer.C:
			if e.mayStayOpen() {
				timer.Reset(e.o.CommitInterval / idlePolls)
				continue
			}
			e.stats.causes.TransCommitTimer.Add(1)
		case <-e.ctx.Done():
			return
		}
		ending, used, starved := e.admission.state()
		if ending && !used {
			e.admission.close()
			e.admission.end()
			return
		}
		if starved && e.pause(e.ctx, e.o.RetryPause) != nil {
			return
		}
		if e.commit() != nil {
			return
		}
		timer.Reset(e.o.CommitInterval)
		e.countMounts()
	}
}

// commit ends the open transaction and opens the next one. It fails only when
// the engine ends. See doc/reference/protocol.md#mount-commits.
func (e *Engine) commit() error {
	// The operations that have waited for this transaction enter it before it closes. Otherwise a
	// stream of commits could starve them.
	if err := e.wait(e.ctx, e.admission.entered()); err != nil {
		return err
	}
	if err := e.wait(e.ctx, e.admission.close()); err != nil {
		return err
	}
	start := time.Now()
	var a attempt
	if err := e.repeat("commit", func() error { return e.write(&a) }); err != nil {
		return err
	}
	e.noteDurable(e.intents.epoch.Add(1) - 1)
	e.cache.clean()
	e.stats.committed(time.Since(start))
	e.admission.committed()
	if ending, _, _ := e.admission.state(); ending {
		e.admission.end()
		return syscall.ESHUTDOWN
	}
	if err := e.openTrans(e.ctx); err != nil {
		return err
	}
	e.gatherer.opened(time.Since(start) - a.dataWait)
	e.admission.open()
	return nil
}

// repeat calls fn until it succeeds, with a pause after each failure. It fails
// only after Abort.
func (e *Engine) repeat(what string, fn func() error) error {
	for n := 1; ; n++ {
		if e.dead.Load() {
			return syscall.ENOLINK
		}
		err := fn()
		if err == nil {
			return nil
		}
		if e.dead.Load() {
			return syscall.ENOLINK
		}
		e.stats.failed()
		e.rare.Error(what, "transaction "+what+" failed, retrying: check the devices (dmesg, multipath -ll), "+
			"and see scoutfs quorum-status", "attempt", n, "pause", e.o.RetryPause, "error", err)
		if err := e.pause(e.ctx, e.o.RetryPause); err != nil {
			return err
		}
	}
}

// openTrans opens the next transaction. It retries after errors until ctx is done. For
// the first transaction, before which there is nothing to lose, it returns ENOSPC.
func (e *Engine) openTrans(ctx context.Context) error {
	for n := 1; ; n++ {
		lt, err := e.o.Service.GetLogTrees(ctx)
		if err == nil {
			e.space.mayRename.Store(e.hasRoomForRenames(ctx, &lt))
			err = e.opened(&lt)
		}
		if err == nil {
			e.stats.failing.Store(false)
			return nil
		}
		if e.dead.Load() || ctx.Err() != nil {
			return cmp.Or(e.over(ctx), err)
		}
		if errors.Is(err, syscall.ENOSPC) && e.Seq() == 0 {
			return err
		}
		e.stats.failed()
		e.rare.Error("open", "opening a transaction failed, retrying: see scoutfs df and scoutfs quorum-status",
			"attempt", n, "pause", e.o.RetryPause, "error", err)
		if err := e.pause(ctx, e.o.RetryPause); err != nil {
			return err
		}
	}
}

// opened checks lt, which the server sent, and makes it the open transaction.
func (e *Engine) opened(lt *format.LogTrees) error {
	switch {
	case e.o.Rid != 0 && lt.Rid != e.o.Rid:
		return fmt.Errorf("txn: server opened a log tree of %016x", uint64(lt.Rid))
	case lt.Nr == 0 || lt.Flags&format.LogTreesFinalized != 0:
		return fmt.Errorf("txn: server opened log tree %d with flags %x", lt.Nr, lt.Flags)
	}
	if err := e.space.install(lt); err != nil {
		return fmt.Errorf("txn: %w: seq %d after %d", err, lt.GetTransSeq, e.seq.Load())
	}
	if old := e.treeNr.Swap(lt.Nr); old != 0 && old != lt.Nr {
		syncs.Wake(e.mergeDue) // the old one is about to be merged
	}
	e.openLog(lt)
	e.seq.Store(lt.GetTransSeq)
	return nil
}

// attempt is how far a commit has come. A step that is done is not repeated
// after the failure of a later one: differences must not be added twice.
type attempt struct {
	step   int
	put    pkey // the last item that is in the log tree
	any    bool // put is valid
	maxSeq uint64
	lt     format.LogTrees // the request of COMMIT_LOG_TREES

	committed bool          // a joint commit has made the transaction durable, so lt is not sent
	dataWait  time.Duration // how long the commit has waited only for file data
}

// steps are the parts of a commit in their order.
var steps = [...]struct {
	name string
	do   func(*Engine, *attempt) error
}{
	{"free data blocks", (*Engine).stepFree},
	{"append search entries", (*Engine).stepSrch},
	{"set bloom bits", (*Engine).stepBloom},
	{"write items", (*Engine).stepItems},
	{"return data blocks", (*Engine).stepReturn},
	{"write and flush", (*Engine).stepWrite},
	{"commit log trees", (*Engine).stepCommit},
}

// localSteps is how many of the steps change nothing but memory.
const localSteps = 5

// write makes the open transaction durable. After an error another call continues.
// There are no holders.
func (e *Engine) write(a *attempt) error {
	e.space.mu.Lock()
	defer e.space.mu.Unlock()
	for a.step < len(steps) {
		if e.dead.Load() {
			return syscall.ENOLINK
		}
		if err := e.space.broken; err != nil {
			return fmt.Errorf("txn: %w", err)
		}
		s := &steps[a.step]
		if err := s.do(e, a); err != nil {
			return fmt.Errorf("txn: %s: %w", s.name, err)
		}
		a.step++
	}
	e.space.inodes = 0
	e.blooms = e.blooms[:0]
	return nil
}

func (e *Engine) stepFree(*attempt) error {
	err := e.space.freeAllLocked()
	if n := len(e.space.frees); err == nil && n > 0 {
		e.carry("extents of data that were freed", n)
	}
	return err
}

func (e *Engine) stepSrch(*attempt) error {
	add := len(e.space.srch)
	err := e.space.appendSrchLocked()
	e.stats.srchs.Add(int64(add - len(e.space.srch)))
	if n := len(e.space.srch); err == nil && n > 0 {
		e.carry("search entries", n)
	}
	return err
}

// carry reports that a part of the transaction had no room and is left for the next
// one, so that a crash loses it. The reserve of the admission should prevent this.
func (e *Engine) carry(what string, n int) {
	avail, freed := e.space.pair.Room()
	invariants.Check(false, "no room for %d %s in the transaction: %d blocks to allocate, %d to free",
		n, what, avail, freed)
	e.CommitWhenDue()
	e.stats.CarriedOver.Add(int64(n))
	e.o.Log.Error("the transaction has no room for some of its changes, moving them to the next one: "+
		"check free metadata with scoutfs df", "what", what, "nr", n, "seq", e.Seq())
}

// BloomKind describes bloom blocks to the block cache.
var BloomKind = &block.Kind{Magic: format.MagicBloom}

const (
	bloomTotalOff = 32 // where a bloom block counts its bits
	bloomBitsOff  = 40
)

// stepBloom sets the bits of all locks under which items were dirtied. An
// empty log tree gets its bloom block here. See doc/reference/format.md#bloom-filters.
func (e *Engine) stepBloom(*attempt) error {
	if len(e.blooms) == 0 {
		return nil
	}
	s := &e.space
	var b *block.Block
	if ref := s.lt.BloomRef; !ref.IsNull() {
		old, err := e.o.Cache.Read(ref, BloomKind)
		if err != nil {
			return err
		}
		defer old.Release()
		if !bloomMisses(old.Bytes(), e.blooms) {
			return nil
		}
		if b, err = alloc.CopyBlock(&s.tree, old); err != nil {
			return err
		}
	} else {
		blkno, err := s.pair.AllocBlock()
		if err != nil {
			return err
		}
		b = s.tree.Writer.New(blkno, BloomKind)
	}
	defer b.Release()
	bloomSet(b.Bytes(), e.blooms)
	s.lt.BloomRef = b.Ref()
	return nil
}

func bloomHas(b []byte, key *format.Key) bool {
	for _, n := range format.BloomBitNrs(key) {
		if b[bloomBitsOff+n/8]&(1<<(n%8)) == 0 {
			return false
		}
	}
	return true
}

func bloomMisses(b []byte, keys []format.Key) bool {
	for i := range keys {
		if !bloomHas(b, &keys[i]) {
			return true
		}
	}
	return false
}

func bloomSet(b []byte, keys []format.Key) {
	total := binary.LittleEndian.Uint64(b[bloomTotalOff:])
	for i := range keys {
		for _, n := range format.BloomBitNrs(&keys[i]) {
			if p := &b[bloomBitsOff+n/8]; *p&(1<<(n%8)) == 0 {
				*p |= 1 << (n % 8)
				total++
			}
		}
	}
	binary.LittleEndian.PutUint64(b[bloomTotalOff:], total)
}

// stepItems writes the dirty items to the log tree.
func (e *Engine) stepItems(a *attempt) error {
	e.cache.count.ItemWriteDirty.Add(1)
	dirty := e.cache.dirtyItems()
	var cur pkey
	var have bool
	var out btree.Item
	next := func() (*btree.Item, bool) {
		if have {
			a.put, a.any = cur, true
		}
		for it, ok := dirty(); ok; it, ok = dirty() {
			if a.any && !a.put.less(&it.key) || nothing(it) {
				continue
			}
			cur, have = it.key, true
			it.key.unpackTo(&out.Key)
			out.Seq = it.seq
			out.Val = it.val
			out.Flags = 0
			if it.flags&itemDeletion != 0 {
				out.Flags = format.ItemFlagDeletion
			}
			if it.flags&itemDelta != 0 {
				e.cache.count.ItemDeltaWritten.Add(1)
			}
			return &out, true
		}
		return nil, false
	}
	seq, err := e.space.tree.PutItems(&e.space.lt.ItemRoot, next)
	a.maxSeq = max(a.maxSeq, seq)
	e.space.publishLocked()
	return err
}

// nothing reports whether a dirty item need not be written: it was created and
// deleted in this transaction, or is a difference of zero.
func nothing(it *item) bool {
	if it.flags&itemDelta != 0 {
		return [16]byte(it.val) == [16]byte{}
	}
	return it.flags&(itemDeletion|itemPersistent) == itemDeletion
}

// stepReturn frees the rest of the cached data extent and fills in the log trees that
// are sent to the server.
func (e *Engine) stepReturn(a *attempt) error {
	s := &e.space
	if err := s.data.Return(&s.tree); err != nil {
		s.breakLocked(err)
		return err
	}
	a.lt = s.lt
	a.lt.MetaAvail, a.lt.MetaFreed = s.pair.Avail(), s.pair.Freed()
	a.lt.DataAvail, a.lt.DataFreed = s.data.Roots()
	a.lt.InodeCountDelta += uint64(s.inodes)
	a.lt.MaxItemSeq = max(a.lt.MaxItemSeq, a.maxSeq)
	return nil
}

// stepWrite makes metadata and file data durable, at the same time. Blocks that could not
// be written stay in memory for the next attempt.
func (e *Engine) stepWrite(a *attempt) error {
	w := e.space.tree.Writer
	e.stats.CommitBlocks.Add(int64(w.DirtyBlocks()))
	merr, err := e.writeDevices(a, w)
	if err != nil {
		e.stats.DataFlushFail.Add(1)
	}
	return cmp.Or(merr, err)
}

// stepCommit has the server make the transaction durable. If that fails, a server may have made the
// commit and opened the next transaction, and failed before it responded. The original's server
// refuses to repeat such a commit, but has the open transaction.
func (e *Engine) stepCommit(a *attempt) error {
	invariants.Check(e.space.tree.Writer.DirtyBlocks() == 0, "commit of log trees with dirty blocks")
	if a.committed {
		return nil
	}
	err := e.o.Service.CommitLogTrees(e.ctx, &a.lt)
	if errors.Is(err, syscall.EIO) && e.ctx.Err() == nil {
		next, gerr := e.o.Service.GetLogTrees(e.ctx)
		if gerr == nil && next.Rid == a.lt.Rid && next.CommitTransSeq == a.lt.GetTransSeq {
			return nil
		}
	}
	return err
}
