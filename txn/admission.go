// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"sync"
	"syscall"

	"scoutfs/base/invariants"
	"scoutfs/base/syncs"
)

// admission lets operations into the open transaction and blocks them while it is
// being committed. It also has the commits that callers wait for.
type admission struct {
	mu      sync.Mutex
	holders int           // operations that hold the transaction open; guarded by mu
	shut    bool          // a commit waits for the holders, or runs; guarded by mu
	queue   *opQueue      // operations that wait for the next transaction; nil: none; guarded by mu
	last    *opQueue      // the operations that waited for the open transaction, or nil; guarded by mu
	drained chan struct{} // closed when the last holder leaves; nil without waiters; guarded by mu
	opening bool          // the commit is durable and the next transaction is being opened; guarded by mu
	used    bool          // operations were admitted since the last commit; guarded by mu
	starved bool          // an operation had to wait although the transaction was unused; guarded by mu
	ending  bool          // Close was called; guarded by mu
	failed  error         // why no operation is admitted any more; guarded by mu
	next    *run          // the commit that is running, or the next one; guarded by mu

	needsRecord bool      // more than overwrites have happened since the last record or commit; guarded by mu
	isLogAhead  bool      // a replay may write file data, or a record has failed; guarded by mu
	flush       *flushRun // the next flush without a commit; nil: none is wanted; guarded by mu

	callers callers // guarded by mu

	kick      chan struct{} // a commit is wanted; capacity 1
	hurry     chan struct{} // that commit must not wait for more callers; capacity 1
	kickFlush chan struct{} // a flush is wanted; capacity 1
}

// opQueue is the operations that wait for a transaction. When it is open they enter before the next
// commit begins: of many callers that each change something and sync, one commit serves all that
// waited for the one before.
type opQueue struct {
	opened  chan struct{} // closed when operations are admitted
	entered chan struct{} // closed when that has happened and none is left
	n       int           // operations that have not come back; the mutex of the admission guards it
}

// leaveLocked takes an operation out that has come back, or has given up.
func (q *opQueue) leaveLocked() {
	if q.n--; q.n == 0 && syncs.IsClosed(q.opened) {
		close(q.entered)
	}
}

// run is one commit to wait for.
type run struct {
	done chan struct{}
	err  error // why the engine ended; valid once done is closed
}

func newRun() *run { return &run{done: make(chan struct{})} }

func (a *admission) init() {
	a.kick = make(chan struct{}, 1)
	a.hurry = make(chan struct{}, 1)
	a.kickFlush = make(chan struct{}, 1)
	a.next = newRun()
}

// enter admits an operation, or puts it into the queue for the next transaction. from is the queue
// in which it has waited before, or nil. tight gets the number of holders and reports whether the
// transaction has too little space for one more.
func (a *admission) enter(from *opQueue, tight func(holders int) bool) (q *opQueue, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if from != nil {
		defer from.leaveLocked()
	}
	switch {
	case a.failed != nil:
		return nil, a.failed
	case a.shut:
	case tight(a.holders):
		a.starved = !a.used
		a.kickLocked()
	default:
		a.holders++
		a.used = true
		a.callers.arrived++
		return nil, nil
	}
	if a.queue == nil {
		a.queue = &opQueue{opened: make(chan struct{}), entered: make(chan struct{})}
	}
	a.queue.n++
	return a.queue, nil
}

// giveUp takes an operation out of its queue.
func (a *admission) giveUp(q *opQueue) {
	a.mu.Lock()
	defer a.mu.Unlock()
	q.leaveLocked()
}

// entered is closed when the operations have entered that waited for this transaction.
func (a *admission) entered() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.last == nil {
		return closedChannel
	}
	return a.last.entered
}

var closedChannel = func() chan struct{} { ch := make(chan struct{}); close(ch); return ch }()

func (a *admission) leave(needsRecord bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.needsRecord = a.needsRecord || needsRecord
	a.holders--
	invariants.Check(a.holders >= 0, "more operations left than came in")
	if a.holders == 0 && a.drained != nil {
		close(a.drained)
		a.drained = nil
	}
}

// close blocks new operations. The result is closed when all holders have left.
func (a *admission) close() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.shut = true
	if a.flush != nil { // the callers of the flush wait for this commit instead
		close(a.flush.done)
		a.flush = nil
	}
	for _, wanted := range [...]chan struct{}{a.kick, a.hurry} { // this is the commit that was wanted
		select {
		case <-wanted:
		default:
		}
	}
	ch := make(chan struct{})
	if a.holders == 0 {
		close(ch)
	} else {
		a.drained = ch
	}
	return ch
}

// open admits operations again.
func (a *admission) open() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.shut, a.opening = false, false
	a.wakeLocked()
}

func (a *admission) wakeLocked() {
	a.last, a.queue = a.queue, nil
	if a.last == nil {
		return
	}
	close(a.last.opened)
	if a.last.n == 0 { // all have given up
		close(a.last.entered)
	}
}

// requestCommit starts a commit of everything that operations did before the call
// and returns it, or nil if there is nothing to commit. A commit that is running has
// it all, because no operation is admitted meanwhile. With always it also commits a
// transaction that is unused or is just being opened.
func (a *admission) requestCommit(always bool) *run {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.used && !always {
		return nil
	}
	if a.failed == nil && (!a.shut || always && a.opening) {
		a.kickLocked()
	}
	return a.next
}

// kickLocked starts a commit without delay.
func (a *admission) kickLocked() {
	syncs.Wake(a.hurry)
	syncs.Wake(a.kick)
}

// committed wakes the callers that wait for the running commit: it is durable.
func (a *admission) committed() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expectCallersLocked()
	a.used, a.starved, a.opening = false, false, true
	a.needsRecord, a.isLogAhead = false, false
	a.finishRunLocked(nil)
}

func (a *admission) finishRunLocked(err error) {
	r := a.next
	r.err = err
	close(r.done)
	a.next = newRun()
}

// finish makes the next commit the last one.
func (a *admission) finish() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ending = true
	a.kickLocked()
}

// state returns whether the next commit is the last one, whether the transaction is
// used, and whether an operation had to wait although it was not.
func (a *admission) state() (ending, used, starved bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.ending, a.used, a.starved
}

// end refuses all operations after the last commit.
func (a *admission) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failed == nil {
		a.failed = syscall.ESHUTDOWN
	}
	a.finishRunLocked(nil)
	a.wakeLocked()
}

// fail ends all waiting with ENOLINK.
func (a *admission) fail() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.failed = syscall.ENOLINK
	a.finishRunLocked(syscall.ENOLINK)
	a.wakeLocked()
}
