// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/format"
)

// Lock is a mount's side of one cluster lock. A caller may use it from Acquire
// until Release. Its methods may be called at any time, also without using it.
type Lock struct {
	Start, End format.Key // the range, both included; immutable

	// TxnState belongs to the transaction engine: the log tree for which the bloom
	// bits of this lock are set.
	TxnState atomic.Uint64

	r          Range                // immutable
	next       atomic.Pointer[Lock] // the next lock in the same list of Client.index
	state      atomic.Uint64        // holds a value of type word
	acquired   atomic.Uint64        // how often it was acquired
	watched    atomic.Bool          // an invalidation waits for the turn
	writeSeq   atomic.Uint64
	refreshGen atomic.Uint64
	lastDirty  atomic.Uint64 // greatest transaction seq that dirtied under it

	mu       sync.Mutex      // also serialises changes of state, except the counters of users
	waiters  []*waiter       // the oldest comes first; guarded by mu
	request  bool            // a request of this mount is pending; guarded by mu
	shrink   bool            // the pending request gives the lock back; guarded by mu
	invs     []invalidation  // guarded by mu
	gated    time.Time       // when the revoke gate was closed; guarded by mu
	revoking bool            // current is being worked on; guarded by mu
	current  invalidation    // valid while revoking; guarded by mu
	old      format.LockMode // mode before current; guarded by mu
	grant    *format.NetLock // arrived while revoking: takes effect afterwards; guarded by mu
	open     bool            // page users may still enter under old; guarded by mu
	late     []format.Ino    // inodes of page users that entered since the revocation began; guarded by mu
	cleanSeq uint64          // lastDirty when the mount got a mode that can read, or of IgnoreChanges; guarded by mu
	drained  chan struct{}   // non-nil: closed when all users fit the mode; guarded by mu

	yielded  chan struct{} // see [ClientOptions.Yield]; nil unless W is about to go; guarded by mu
	yielding bool          // the wait of Yield runs; guarded by mu

	asked    time.Time // when the pending or last request was made; guarded by mu
	turn     turn      // guarded by mu
	fullTurn bool      // the mount has changed items until the end of its last turn; guarded by mu

	swept uint64 // acquired when the idle sweep last passed; guarded by sweeper.mu
	index int    // place in sweeper.ring; guarded by sweeper.mu
}

// invalidation is a request of the server to reduce the lock.
type invalidation struct {
	id  uint64 // the id that HandleInvalidate got
	net format.NetLock
}

// waiter is a task that waits in Acquire.
type waiter struct {
	mode     format.LockMode
	page     format.Ino    // the inode if the task called AcquirePage, otherwise 0
	patience time.Duration // how long it waits at the revoke gate
	done     chan struct{} // closed once err is set, or the task is a user
	err      error
}

// Mode is the mode that the lock is held in, which may change at once unless
// the caller uses it. During a revocation page users get the mode before it.
func (l *Lock) Mode() format.LockMode {
	if w := word(l.state.Load()); w&slowBit == 0 {
		return w.mode()
	}
	return l.revokedMode()
}

// revokedMode is Mode while there may be a revocation.
func (l *Lock) revokedMode() format.LockMode {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.revoking && l.open {
		return l.old
	}
	return l.mode()
}

// mode is the mode for new users.
func (l *Lock) mode() format.LockMode { return word(l.state.Load()).mode() }

// WriteSeq is the sequence number that came with the grant of W or WO. Items
// written under the lock have at least this seq. See doc/reference/protocol.md#sequence-numbers.
func (l *Lock) WriteSeq() uint64 { return l.writeSeq.Load() }

// RefreshGen changes each time the lock becomes readable again: items that were loaded
// under another value may be stale. It is never 0 once the lock was readable, and no two
// locks of a mount ever have the same value.
func (l *Lock) RefreshGen() uint64 { return l.refreshGen.Load() }

// LastDirty is the greatest transaction seq with which W or WO was released.
func (l *Lock) LastDirty() uint64 { return l.lastDirty.Load() }

// Covers reports whether the key is in the lock's range.
func (l *Lock) Covers(key *format.Key) bool {
	if key.Zone == format.ZoneFS {
		return l.r == InodeGroup(format.Ino(key.First))
	}
	return key.Compare(&l.Start) >= 0 && key.Compare(&l.End) <= 0
}

// unusedLocked reports whether the lock can be removed from the index.
func (l *Lock) unusedLocked() bool {
	w := word(l.state.Load())
	return w.mode() == format.LockNull && w.idle() && l.quietLocked()
}

// quietLocked reports whether the lock has neither waiters nor pending requests.
func (l *Lock) quietLocked() bool {
	return len(l.waiters) == 0 && !l.request && len(l.invs) == 0 && !l.revoking
}

// removeLocked takes a waiter off the list.
func (l *Lock) removeLocked(w *waiter) {
	for i := range l.waiters {
		if l.waiters[i] == w {
			l.waiters = append(l.waiters[:i], l.waiters[i+1:]...)
			return
		}
	}
}
