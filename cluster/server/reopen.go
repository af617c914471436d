// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"sync/atomic"
	"syscall"

	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// COMMIT_LOG_TREES also opens the next transaction if that takes no blocks from the volume and
// gives it none. Then GET_LOG_TREES changes nothing and needs no commit. Only mounts that said so
// in their greeting get this: if the server dies before it responds, the original's server refuses
// the repeated commit, and the mount has to find out that it was made.
// See doc/reference/protocol.md#commit_log_trees.

// reopenFreed is how many blocks of metadata, and how many times 64 KiB of data, a mount may have
// freed before GET_LOG_TREES takes them.
const reopenFreed = 512

// earlyTrans is a transaction that a commit has opened and that its mount has not fetched yet.
type earlyTrans struct {
	lt      format.LogTrees
	durable atomic.Bool
	asked   atomic.Bool // SYNC_LOG_TREES was sent, which the mount ignores while it waits for that commit
}

// mayReopen reports whether a mount can cope with that.
func (l *logTrees) mayReopen(rid format.Rid) bool {
	_, ok := l.reopens.Load(rid)
	return ok
}

// reopen opens the next transaction in lt, whose last one is being committed, if it can.
func (l *logTrees) reopen(h *store.Hold, lt *format.LogTrees) {
	l.early.Delete(lt.Rid) // a joint commit that was rolled back may have left an entry
	if !l.mayReopen(lt.Rid) || len(l.space.requests) > 0 || l.space.window.waitsFor(lt.Rid) || !l.hasSpace(h, lt) {
		return
	}
	if _, err := runningMerge(h); errors.Is(err, syscall.ENOENT) {
		f, err := l.survey(h)
		if err != nil || len(f.orphans) > 0 || l.mergeDue(&f, lt) {
			return
		}
	} else if err != nil {
		return
	}
	lt.GetTransSeq = l.store.NextSeq()
	l.early.Store(lt.Rid, &earlyTrans{lt: *lt})
}

// hasSpace reports whether GET_LOG_TREES would leave the free blocks of a mount as they are, or
// may do so for now.
func (l *logTrees) hasSpace(h *store.Hold, lt *format.LogTrees) bool {
	const low = format.AllocFlagLow
	if (lt.MetaAvail.Flags|lt.DataAvail.Flags)&low != 0 || lt.MetaAvail.FirstNr < store.FillLow ||
		lt.DataAvail.TotalLen < dataLow {
		return false
	}
	if lt.MetaFreed.TotalNr > reopenFreed ||
		lt.DataFreed.TotalLen > reopenFreed<<(format.LargeShift-format.SmallShift) {
		return false
	}
	metaLow, err := l.space.metaLow(h, lt)
	return err == nil && !metaLow
}

// confirmReopen records that the last commit of a mount is durable.
func (l *logTrees) confirmReopen(rid format.Rid) {
	if t, ok := l.early.Load(rid); ok {
		t.(*earlyTrans).durable.Store(true)
	}
}

// noteAsked records that SYNC_LOG_TREES is about to be sent to a mount.
func (l *logTrees) noteAsked(rid format.Rid) {
	if t, ok := l.early.Load(rid); ok {
		t.(*earlyTrans).asked.Store(true)
	}
}

// takeEarly returns, once, the transaction that the last commit of a mount has opened. ok is false
// if there is none, or if this server may not write any more. A transaction that is open in the
// last super block would not do: a GET_LOG_TREES that failed may have changed its allocators since.
func (l *logTrees) takeEarly(rid format.Rid) (lt format.LogTrees, ok bool) {
	v, ok := l.early.LoadAndDelete(rid)
	if !ok {
		return lt, false
	}
	t := v.(*earlyTrans)
	if t.asked.Load() {
		_ = l.askCommit(rid) // the request that waits for the mount has a timeout
	}
	return t.lt, t.durable.Load() && l.store.MayWrite() == nil
}
