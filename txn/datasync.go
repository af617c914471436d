// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"context"
	"syscall"

	"scoutfs/base/syncs"
)

// While the open transaction only records overwrites in place, the committed metadata leads to all
// data that was written. A flush of the data device then makes that data durable, and a crash loses
// nothing but times and versions. See doc/reference/semantics.md#fdatasync.

// RecordsOverwrite declares that the changes which follow only store the times and versions of a
// file whose data was overwritten in place. It has no effect if t has changed anything already.
func (t *Tx) RecordsOverwrite() { t.isOverwrite = !t.hasChanges() }

func (t *Tx) hasChanges() bool {
	return len(t.log.b) > 0 || len(t.allocs) > 0 || len(t.frees) > 0 || len(t.srch) > 0 || t.inodes != 0
}

// SyncData is [Engine.Sync], except that it need not commit the changes that follow
// [Tx.RecordsOverwrite]. Calls at the same time share a flush.
func (e *Engine) SyncData(ctx context.Context) error {
	r := e.admission.requestFlush()
	if r == nil {
		return e.Sync(ctx)
	}
	if err := e.wait(ctx, r.done); err != nil {
		return err
	}
	switch {
	case e.dead.Load():
		return syscall.ENOLINK
	case !r.isDurable:
		return e.Sync(ctx)
	}
	return nil
}

// flushRun is one flush of the data device to wait for.
type flushRun struct {
	done      chan struct{}
	isDurable bool // valid once done is closed; if it is false, the callers need a commit
}

// requestFlush returns a flush that begins after the call. It returns nil if a flush does not
// suffice, if a commit is wanted anyway, or if nothing has changed.
func (a *admission) requestFlush() *flushRun {
	a.mu.Lock()
	defer a.mu.Unlock()
	isCommitComing := a.shut || a.callers.syncing > 0
	if !a.used || a.needsCommit || isCommitComing || a.failed != nil {
		return nil
	}
	if a.flush == nil {
		a.flush = &flushRun{done: make(chan struct{})}
		syncs.Wake(a.kickFlush)
	}
	return a.flush
}

// takeFlush returns the flush that callers wait for, or nil. Later callers get another one.
func (a *admission) takeFlush() *flushRun {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.flush
	a.flush = nil
	return r
}

// flushData makes the flush that is wanted. After an error its callers wait for a commit.
func (e *Engine) flushData() {
	r := e.admission.takeFlush()
	if r == nil {
		return
	}
	defer close(r.done)
	r.isDurable = e.o.Data.Flush() == nil
}
