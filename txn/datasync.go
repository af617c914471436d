// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"context"
	"syscall"

	"scoutfs/base/syncs"
)

// A call that only needs its changes to be durable gets the cheapest of three things:
//
//   - A flush of the data device suffices for fdatasync while nothing but overwrites in place have
//     happened since the last record or commit. A crash then loses only times and versions.
//   - An intent record has all changes since the last one, and leaves the transaction open.
//   - A commit is always possible.
//
// See doc/reference/semantics.md#fsync.

// RecordsOverwrite declares that the changes which follow only store the times and versions of a
// file whose data was overwritten in place. It has no effect if t has changed anything already.
func (t *Tx) RecordsOverwrite() { t.isOverwrite = !t.hasChanges() }

func (t *Tx) hasChanges() bool {
	return len(t.log.b) > 0 || len(t.allocs) > 0 || len(t.frees) > 0 || len(t.srch) > 0 || t.inodes != 0
}

// Persist is [Engine.Sync], except that it need not commit. Calls at the same time share a record.
func (e *Engine) Persist(ctx context.Context) error { return e.flushOr(ctx, true, e.Sync) }

// PersistNow is the same for [Engine.Commit].
func (e *Engine) PersistNow(ctx context.Context) error { return e.flushOr(ctx, true, e.Commit) }

// PersistData is [Engine.Persist], except that a crash may lose the changes that follow
// [Tx.RecordsOverwrite].
func (e *Engine) PersistData(ctx context.Context) error { return e.flushOr(ctx, false, e.Sync) }

// flushOr waits for a flush or a record, and calls commit if neither is possible.
func (e *Engine) flushOr(ctx context.Context, needsAll bool, commit func(context.Context) error) error {
	r := e.admission.requestFlush(needsAll, e.intents.isOn.Load())
	if r == nil {
		return commit(ctx)
	}
	if err := e.wait(ctx, r.done); err != nil {
		return err
	}
	switch {
	case e.dead.Load():
		return syscall.ENOLINK
	case !r.isDurable:
		return commit(ctx)
	}
	return nil
}

// flushRun is one flush of the data device, or one record, to wait for.
type flushRun struct {
	isRecord  bool // the mutex of the admission guards it until the run is taken
	done      chan struct{}
	isDurable bool // valid once done is closed; if it is false, the callers need a commit
}

// requestFlush returns a run that begins after the call. It returns nil if only a commit suffices,
// if one is wanted anyway, or if nothing has changed.
func (a *admission) requestFlush(needsAll, mayRecord bool) *flushRun {
	a.mu.Lock()
	defer a.mu.Unlock()
	isCommitComing := a.shut || a.callers.syncing > 0
	needsRecord := needsAll || a.needsRecord || a.isLogAhead
	if !a.used || needsRecord && !mayRecord || isCommitComing || a.failed != nil {
		return nil
	}
	if a.flush == nil {
		a.flush = &flushRun{done: make(chan struct{})}
		syncs.Wake(a.kickFlush)
	}
	a.flush.isRecord = a.flush.isRecord || needsRecord
	return a.flush
}

// takeFlush returns the run that callers wait for, or nil. Later callers get another one.
func (a *admission) takeFlush() *flushRun {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.flush
	a.flush = nil
	if r != nil && r.isRecord {
		a.needsRecord, a.isLogAhead = false, true
	}
	return r
}

// recorded follows a record. While the log has file data, a flush of the data device does not
// suffice, since a replay would write older data over what was flushed.
func (a *admission) recorded(hasData bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isLogAhead = hasData
}

// flush makes the run that is wanted. After an error its callers wait for a commit.
func (e *Engine) flush() {
	r := e.admission.takeFlush()
	if r == nil {
		return
	}
	defer close(r.done)
	if !r.isRecord {
		r.isDurable = e.o.Data.Flush() == nil
		return
	}
	r.isDurable = e.record()
	if r.isDurable {
		e.admission.recorded(e.recorder.data.HasLogged())
	}
}
