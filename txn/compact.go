// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"time"

	"scoutfs/alloc"
	"scoutfs/base/syncs"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/srch"
)

// compactLoop compacts srch files: it requests the next piece at once while there is work.
// See doc/reference/protocol.md#search-file-compaction.
func (e *Engine) compactLoop() {
	for {
		timer := time.NewTimer(e.o.CompactDelay())
		select {
		case <-timer.C:
		case <-e.compactDue:
			timer.Stop()
			continue
		case <-e.working.Done():
			timer.Stop()
			return
		}
		for e.doPiece(e.compactPiece) {
		}
	}
}

// RescheduleCompaction makes a changed Options.CompactDelay count from now.
func (e *Engine) RescheduleCompaction() {
	syncs.Wake(e.compactDue)
}

// compactPiece gets work on srch files from the server, does a piece of it and sends the
// result. It returns false if there was none or it failed. Close and Abort end it early.
func (e *Engine) compactPiece() bool {
	given, err := e.o.Service.GetSrchCompact(e.ctx)
	if err != nil || given.Nr == 0 {
		if err != nil && e.ctx.Err() == nil {
			e.o.Log.Warn("cannot get work on search files from the server: see scoutfs quorum-status if it repeats",
				"error", err)
		}
		return false
	}
	c := given
	var n srch.CompactCounts
	if err = e.compact(&c, &n); err != nil {
		n.CompactError++
		c = given
		c.Flags |= format.SrchCompactError
	}
	e.stats.compacted(&n)
	lost := false
	gave := e.giveBack("compacting search files", func() error {
		err := e.o.Service.CommitSrchCompact(e.ctx, &c)
		lost = errors.Is(err, syscall.ENOENT)
		return err
	})
	if err != nil && gave == nil && !lost {
		e.complain(err)
	}
	return gave == nil && err == nil
}

// complain logs why a compaction failed, each reason once. No other mount worked on the
// compaction, so a block that was stale for it is damaged.
func (e *Engine) complain(err error) {
	if e.complained[err.Error()] {
		return
	}
	e.complained[err.Error()] = true
	var corrupt *format.CorruptError
	var stale *format.StaleError
	var blkno format.Blkno
	switch {
	case errors.As(err, &corrupt):
		blkno = corrupt.Blkno
	case errors.As(err, &stale):
		blkno = stale.Ref.Blkno
	default:
		e.o.Log.Warn("compacting search files failed, retrying; this error is logged once: "+
			"if the counter srch_compact_error keeps growing, unmount everywhere and run scoutfs check", "error", err)
		return
	}
	e.o.Log.Error("cannot compact a search file because a block is damaged: searches for xattrs that need it fail, "+
		"other data is not affected; unmount the volume everywhere and run scoutfs check", "block", blkno, "error", err)
}

// compact does a piece of work on c, which it changes, and makes it durable. Like a
// log merge it writes only to blocks that came with the work.
func (e *Engine) compact(c *format.SrchCompact, n *srch.CompactCounts) error {
	w := e.o.Cache.NewWriter()
	pair := alloc.NewPair(e.o.Cache, w, c.MetaAvail, c.MetaFreed)
	defer pair.Close()
	out := &bulk{w: w}
	pause := func() error {
		runtime.Gosched()
		if out.due() {
			if err := out.write(); err != nil {
				return err
			}
		}
		return e.working.Err()
	}
	done, err := srch.Compact(&btree.Tx{Cache: e.o.Cache, Writer: w, Alloc: pair}, c, srch.CompactOptions{
		Pause: pause, Counts: n, PadLogs: e.o.PadLogs, StopMerge: e.o.StopMerge,
	})
	if err == nil {
		err = out.finish()
	}
	if err != nil {
		w.Discard()
		return fmt.Errorf("txn: compact search files: %w", err)
	}
	n.CompactFlush++
	c.MetaAvail, c.MetaFreed = pair.Avail(), pair.Freed()
	if done {
		c.Flags |= format.SrchCompactDone
	}
	return nil
}
