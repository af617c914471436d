// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"time"

	"scoutfs/base/syncs"
)

// No operation runs during a commit, so commits in a row would stop all other writers. An fsync
// therefore leaves the transaction open until each caller that has waited for the last commit waits
// for this one too, but at most for as long as the last commit has taken. Threads that sync then
// share a commit, and writers that never sync get half of the time. The time in which a commit
// waits only for file data counts as theirs, or a stream would make each commit longer than the
// last.
//
// Only an fsync is delayed in this way, since it holds no cluster lock. Any other reason for a
// commit, such as a revocation or a full transaction, ends the delay at once.

const (
	// maxGather bounds the delay after a commit that was large, or has met a device that hangs.
	maxGather = 50 * time.Millisecond
	// maxSkipped is the largest number of commits in a row that start at once after useless delays.
	maxSkipped = 32
)

// callers counts who waits for commits. The mutex of the admission guards the fields.
type callers struct {
	syncing  int    // calls of fsync that wait for the running commit, or for the next one
	expected int    // calls of fsync and operations that have waited for the last commit
	arrived  uint64 // all calls of fsync and all operations so far
	hurried  int    // calls of [Engine.Hurry] that have not ended
}

// requestSync is requestCommit for an fsync, which can wait for other callers.
func (a *admission) requestSync() *run {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.used {
		return nil
	}
	a.callers.syncing++
	a.callers.arrived++
	switch {
	case a.failed != nil || a.shut:
	case a.callers.syncing >= a.callers.expected || a.callers.hurried > 0:
		a.kickLocked()
	default:
		syncs.Wake(a.kick)
	}
	return a.next
}

// Hurry keeps commits from gathering until end is called. A revocation needs that from its start,
// since it waits for the replies to requests that may wait for a commit.
func (e *Engine) Hurry() (end func()) {
	e.admission.addHurried(1)
	return func() { e.admission.addHurried(-1) }
}

func (a *admission) addHurried(n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.callers.hurried += n
	isGathering := a.callers.syncing > 0 && !a.shut && a.failed == nil
	if n > 0 && isGathering {
		a.kickLocked()
	}
}

// expectCallersLocked runs when a commit is durable, before its callers are woken.
func (a *admission) expectCallersLocked() {
	a.callers.expected = a.callers.syncing
	a.callers.syncing = 0
	if a.queue != nil {
		a.callers.expected += a.queue.n
	}
}

func (a *admission) arrivals() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.callers.arrived
}

// gatherer decides how long a commit is delayed. Only commitLoop uses it.
//
// A caller that has waited once may not come back, such as the deletion that follows each unlink of
// a lone program. So after a delay in which nothing has arrived, more and more commits start at
// once.
type gatherer struct {
	until   time.Time // the end of the time that the open transaction is given
	backoff int       // how many commits start at once after the last useless delay
	skipped int       // how many of these have started
}

// opened notes that operations are admitted again, after a commit that has stopped them for took.
func (g *gatherer) opened(took time.Duration) { g.until = time.Now().Add(min(took, maxGather)) }

// gather delays a commit that only calls of fsync want.
func (e *Engine) gather() {
	g := &e.gatherer
	left := time.Until(g.until)
	isUrgent := len(e.admission.hurry) > 0
	if isUrgent || left <= 0 {
		return
	}
	if g.skipped < g.backoff {
		g.skipped++
		return
	}
	if e.wait(e.ctx, e.admission.entered()) != nil {
		return
	}
	before := e.admission.arrivals()
	timer := time.NewTimer(time.Until(g.until))
	defer timer.Stop()
	isUseless := false
	select {
	case <-e.admission.hurry:
	case <-timer.C:
		isUseless = e.admission.arrivals() == before
	case <-e.ctx.Done():
	}
	g.skipped = 0
	if isUseless {
		g.backoff = min(2*g.backoff+1, maxSkipped)
	} else {
		g.backoff = 0
	}
}
