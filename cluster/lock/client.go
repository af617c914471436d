// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package lock has the two sides of the cluster's locks as state machines
// that do no I/O: [Client] for a mount and [Server], which grants the locks.
//
// A lock covers a range of item keys and is named by its first key. A mount
// holds it in one mode; any number of the mount's tasks use it at the same time.
//
//	client                             server
//	Acquire W  -- LOCK{old,new} ------> requested (FIFO)
//	           <- LOCK{old,R} as request: another mount's grant is reduced
//	revoke     -- same LOCK as response -> invalidated -> granted or gone
//	user       <- LOCK{..W,write_seq} -- granted
//
// Using a lock that is already granted takes one compare-and-swap and no
// mutex; it sends nothing and allocates nothing.
//
// Fairness. The server is strictly first come, first served. A mount keeps a busy lock for a
// bounded turn (turn.go). After that, a revocation that waits for users blocks new ones at the
// revoke gate, so a busy mount cannot starve other mounts. A new user waits at the gate for a
// bounded time only, because a task that acquires a lock twice would otherwise wait for itself;
// such tasks should use [Client.Again].
//
// Lock order: Lock.mu, then Client.mu or sweeper.mu or pool.mu. No mutex is held
// over a call of a function in [ClientOptions].
//
// See doc/reference/protocol.md#locks and doc/design/locking.md#cluster-locks.
package lock

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/base/invariants"
	"scoutfs/format"
)

// Revoker writes back and drops what a mount caches under a lock.
type Revoker interface {
	// Revoke runs on one of the client's workers when the server reduces lk,
	// for several locks at once but never twice for one. Users of modes that
	// new does not serve have left, and no new ones enter, except for page
	// users (see AcquirePage). It writes back dirty items under lk: if
	// lastDirty is the seq of the open transaction it commits. Unless old is W
	// and new is R, it then drops all items cached under lk. It must not call
	// Acquire. It is called again if page users entered after it started.
	//
	// If it fails, the server gets no response, so no other mount gets the lock
	// until this mount has left. It must fail only when this mount cannot write
	// any more.
	Revoke(lk *Lock, old, new format.LockMode, lastDirty uint64) error
}

// ClientOptions connect a client with the server and its mount. Send and
// Respond must only queue. A request and a response for one lock may be passed
// to them in either order; the server accepts both.
type ClientOptions struct {
	// Send sends a LOCK request. HandleGrant gets the response.
	Send func(l format.NetLock)
	// Respond sends the response to the LOCK request that HandleInvalidate got with the id.
	Respond func(id uint64, l format.NetLock)
	// Revoker must be set.
	Revoker Revoker
	// Yield is called before a lock in mode W is reduced, while it still serves all users. It must
	// not block. The revocation begins when wait, which may be nil, has returned. over is closed
	// after the revocation. Default: nothing is called.
	Yield func(lk *Lock, over <-chan struct{}) (wait func())
	// IdleCount is the number of locks above which idle ones are given back.
	// Default: that of the mount option lock_idle_count.
	IdleCount func() int
	// Workers is the greatest number of revocations at once. Default 64:
	// revocations that wait for a commit share one.
	Workers int
	// GateWait is how long a new user waits for a revocation before it
	// enters anyway. Default 1 s.
	GateWait time.Duration
	// Turn is how long after a grant an invalidation may wait while the mount keeps using the
	// lock. Slow devices make a turn longer, and many waiting mounts make it shorter, by a factor
	// of ten at most. Default 0: no turns.
	Turn func() time.Duration
	// Log defaults to discarding.
	Log *slog.Logger
}

func (o ClientOptions) withDefaults() ClientOptions {
	if o.IdleCount == nil {
		o.IdleCount = func() int { return format.DefaultLockIdleCount }
	}
	if o.Turn == nil {
		o.Turn = func() time.Duration { return 0 }
	}
	if o.Workers <= 0 {
		o.Workers = 64
	}
	if o.GateWait <= 0 {
		o.GateWait = time.Second
	}
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	return o
}

const indexBits = 12

// Client is a mount's side of all locks. Its methods may be called from any
// goroutine; HandleGrant and HandleInvalidate of one key in the order in which
// the messages came.
type Client struct {
	o ClientOptions

	// index has the locks by start key: lists that are read without a mutex. A
	// removed lock still points to the next one of its list.
	index [1 << indexBits]atomic.Pointer[Lock]
	mu    sync.Mutex // serialises changes of index

	nr         atomic.Int64  // locks in the index
	shrinking  atomic.Int64  // locks in the index that are being given back
	refreshGen atomic.Uint64 // last value that a lock got
	down       atomic.Bool   // Shutdown was called
	count      liveCounters
	sweeper    sweeper
	pool       pool
	recovery   recovery
	predictor  modePredictor
	turns      turns
}

// NewClient returns a client that holds no locks. Close ends it.
func NewClient(o ClientOptions) *Client {
	return &Client{o: o.withDefaults()}
}

// Acquire makes the caller a user of the lock that covers r, and waits for the
// server if the mount does not hold it in a mode that serves mode. Locks are
// acquired in the order of doc/design/locking.md#order and before a transaction is held.
//
// Errors: EINTR when ctx is done first, ESHUTDOWN after Shutdown, EINVAL for a
// mode other than R, W and WO.
func (c *Client) Acquire(ctx context.Context, r Range, mode format.LockMode) (*Lock, error) {
	if lk := c.fast(r, mode); lk != nil {
		return lk, nil
	}
	return c.slow(ctx, r, mode, 0)
}

// AcquirePage is Acquire of the lock that covers an inode, for requests of the kernel that
// hold pages of it. During a revocation these still enter under the old mode, because the
// revocation waits for the pages. See CloseAdmission.
func (c *Client) AcquirePage(ctx context.Context, ino format.Ino, mode format.LockMode) (*Lock, error) {
	r := InodeGroup(ino)
	if lk := c.fast(r, mode); lk != nil {
		return lk, nil
	}
	return c.slow(ctx, r, mode, ino)
}

// TryAcquire is Acquire without waiting or sending: it returns EAGAIN instead.
func (c *Client) TryAcquire(r Range, mode format.LockMode) (*Lock, error) {
	if lk := c.fast(r, mode); lk != nil {
		return lk, nil
	}
	if err := c.refuse(mode); err != nil {
		return nil, err
	}
	c.count.NonblockEagain.Add(1)
	return nil, syscall.EAGAIN
}

// Again adds another use of lk for a task that is a user already. The mode that the task
// has must serve mode. It never waits.
func (c *Client) Again(lk *Lock, mode format.LockMode) {
	lk.change(func(w word) word {
		invariants.Check(!w.idle(), "lock %v: again without a user", lk.Start)
		return w + one(mode)
	})
	lk.acquired.Add(1)
}

// Release ends one use of lk. mode is the mode that was acquired. transSeq is
// the seq of the open transaction if the caller dirtied anything under W or WO,
// otherwise 0.
func (c *Client) Release(lk *Lock, mode format.LockMode, transSeq uint64) {
	if transSeq != 0 {
		raise(&lk.lastDirty, transSeq)
	}
	if lk.leave(mode) {
		c.with(lk, func(a *actions) { c.advanceLocked(lk, a) })
	}
}

// raise sets v to at least n.
func raise(v *atomic.Uint64, n uint64) {
	for {
		o := v.Load()
		if o >= n || v.CompareAndSwap(o, n) {
			return
		}
	}
}

// fast enters a lock that is granted, or returns nil.
func (c *Client) fast(r Range, mode format.LockMode) *Lock {
	// The mode is unsigned, so the comparison refuses NULL as well as unknown modes.
	if c.down.Load() || mode-1 >= format.LockModes-1 {
		return nil
	}
	if c.nr.Load()-c.shrinking.Load() > int64(c.o.IdleCount()) {
		c.trim()
	}
	if lk := c.lookup(r); lk != nil && lk.enter(mode) {
		return lk
	}
	return nil
}

func (c *Client) refuse(mode format.LockMode) error {
	if mode-1 >= format.LockModes-1 {
		return fmt.Errorf("lock: acquire in mode %d: %w", mode, syscall.EINVAL)
	}
	if c.down.Load() {
		c.count.Error.Add(1)
		return fmt.Errorf("lock: acquire: %w", syscall.ESHUTDOWN)
	}
	return nil
}

// list is the head of the list of the index that a range belongs to.
func (c *Client) list(r Range) *atomic.Pointer[Lock] {
	return &c.index[r.hash()>>(64-indexBits)]
}

func (c *Client) lookup(r Range) *Lock {
	lk := c.list(r).Load()
	for lk != nil && lk.r != r {
		lk = lk.next.Load()
	}
	return lk
}

// named returns the lock that the server calls by its start key, or nil.
func (c *Client) named(start *format.Key) *Lock {
	if lk := c.lookup(rangeNamed(start)); lk != nil && lk.Start == *start {
		return lk
	}
	return nil
}

// obtain returns the lock of the range with its mutex held; it makes one if
// there is none.
func (c *Client) obtain(r Range) *Lock {
	for {
		lk := c.lookup(r)
		if lk == nil {
			lk = c.insert(r)
		}
		lk.mu.Lock()
		if word(lk.state.Load())&deadBit == 0 {
			return lk
		}
		lk.mu.Unlock()
	}
}

func (c *Client) insert(r Range) *Lock {
	c.mu.Lock()
	defer c.mu.Unlock()
	lk := c.lookup(r)
	if lk == nil {
		lk = &Lock{Start: r.Start(), End: r.End(), r: r}
		head := c.list(r)
		lk.next.Store(head.Load())
		head.Store(lk)
		c.sweeper.add(lk)
		c.nr.Add(1)
		c.count.Alloc.Add(1)
	}
	return lk
}

// forgetLocked removes the lock from the index if it is unused.
func (c *Client) forgetLocked(lk *Lock) {
	if !lk.unusedLocked() || word(lk.state.Load())&deadBit != 0 {
		return
	}
	lk.change(func(w word) word { return w | deadBit })
	c.mu.Lock()
	at := c.list(lk.r)
	for at.Load() != lk {
		at = &at.Load().next
	}
	at.Store(lk.next.Load())
	c.mu.Unlock()
	c.sweeper.remove(lk)
	c.nr.Add(-1)
	c.count.Free.Add(1)
	c.count.retired.Add(lk.acquired.Load())
}

// all returns the locks of the index in no order.
func (c *Client) all() []*Lock {
	out := make([]*Lock, 0, c.nr.Load())
	for i := range c.index {
		for lk := c.index[i].Load(); lk != nil; lk = lk.next.Load() {
			out = append(out, lk)
		}
	}
	return out
}

// Shutdown makes all present and later calls of Acquire fail with ESHUTDOWN.
// Locks that are held stay, and revocations continue, so that no other mount reads
// items before the last commit has written them.
func (c *Client) Shutdown() {
	c.down.Store(true)
	for _, lk := range c.all() {
		c.with(lk, func(a *actions) {
			for _, w := range lk.waiters {
				w.err = fmt.Errorf("lock: acquire: %w", syscall.ESHUTDOWN)
				close(w.done)
			}
			lk.waiters = nil
			c.advanceLocked(lk, a) // ends the turn
		})
	}
}

// Close shuts down and waits until the workers have ended. It lets later invalidations
// succeed at once, without the Revoker. Call it after the last commit and before the mount
// leaves the server.
func (c *Client) Close() {
	c.Shutdown()
	c.pool.close()
}
