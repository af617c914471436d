// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/base/stats"
	"scoutfs/srch"
)

// liveCounters are the counters of an engine.
type liveCounters struct {
	counterTable[atomic.Int64, atomic.Int64]
	causes  causeTable[atomic.Int64]
	failing atomic.Bool
	times   stats.Histogram // the durations of commits

	mu       sync.Mutex
	merges   MergeCounts        // guarded by mu
	compacts srch.CompactCounts // guarded by mu
	srchs    atomic.Int64       // entries of log files
}

// merged adds what was done for one merge request.
func (c *liveCounters) merged(n *MergeCounts) {
	c.mu.Lock()
	defer c.mu.Unlock()
	addCounts(&c.merges, n)
}

// addCounts adds all fields of n, which are counts, to those of sum.
func addCounts[T any](sum, n *T) {
	to, from := reflect.ValueOf(sum).Elem(), reflect.ValueOf(n).Elem()
	for i := range to.NumField() {
		to.Field(i).SetInt(to.Field(i).Int() + from.Field(i).Int())
	}
}

// Merges returns what this mount did for merges of log trees since Open.
func (e *Engine) Merges() MergeCounts {
	e.stats.mu.Lock()
	defer e.stats.mu.Unlock()
	return e.stats.merges
}

// compacted adds what was done for one piece of work on srch files.
func (c *liveCounters) compacted(n *srch.CompactCounts) {
	c.mu.Lock()
	defer c.mu.Unlock()
	addCounts(&c.compacts, n)
}

// SrchCounts is what a mount did for srch files, as counters that begin with srch_.
type SrchCounts struct {
	AddEntry int64 // entries added to the mount's search log
	srch.CompactCounts
}

// Srch returns what this mount did for srch files since Open.
func (e *Engine) Srch() SrchCounts {
	e.stats.mu.Lock()
	defer e.stats.mu.Unlock()
	return SrchCounts{AddEntry: e.stats.srchs.Load(), CompactCounts: e.stats.compacts}
}

func (c *liveCounters) committed(d time.Duration) {
	c.Commits.Add(1)
	c.CommitLast.Store(int64(d))
	c.CommitTotal.Add(int64(d))
	c.times.Observe(d)
	c.failing.Store(false)
}

func (c *liveCounters) failed() {
	c.CommitFailed.Add(1)
	c.failing.Store(true)
}

// IsFailing reports whether the engine is repeating a commit, or the opening of a transaction, that
// failed.
func (e *Engine) IsFailing() bool { return e.stats.failing.Load() }

// CommitTimes returns the durations of all commits.
func (e *Engine) CommitTimes() stats.Counts { return e.stats.times.Counts() }

// Metrics is a snapshot of an engine's counters. Counts are since Open.
type Metrics counterTable[int64, time.Duration]

// counterTable lists the counters. N is a number and D a duration. For the live values both are
// atomic.
type counterTable[N, D any] struct {
	ItemBudget   int64 // bytes that cached items may use
	ItemBytes    int64 // bytes that they use
	ItemPages    int64 // ranges of items
	ItemsEvicted int64 // ranges dropped to keep the budget
	DirtyPages   int64 // ranges with items to be committed
	DirtyBytes   int64 // bytes of the items to be committed

	Commits       N
	CommitFailed  N // attempts, and attempts to open a transaction
	DataFlushFail N // attempts that could not write or flush file data
	CommitBlocks  N // metadata blocks written, 64 KiB each
	CommitLast    D // the time from the last operation's end until the commit was durable
	CommitTotal   D
	Records       N // intent records that have made changes durable without a commit
	RecordBytes   N
	RecordFailed  N // records that a device has failed, so that a commit took their place
	HoldWaits     N // operations that waited for the next transaction
	Undone        N // operations taken back
	// freed extents and search entries that had to wait for another transaction; a crash loses them
	CarriedOver   N
	MetaRoomAvail int64  // metadata blocks that the transaction can allocate
	MetaRoomFreed int64  // metadata blocks that the transaction can free
	DataAvail     uint64 // data blocks, 4 KiB each

	Misses       N // reads of the forest
	Roots        N // times that the server was asked for roots
	StaleReads   N // reads that were repeated with newer roots
	CorruptReads N // reads that failed because a block stayed stale: its checksum or header is wrong
}

// Metrics returns a snapshot.
func (e *Engine) Metrics() Metrics {
	c, s := e.cache, &e.space
	m := Metrics{
		ItemBudget: c.budget, ItemBytes: c.bytes.Load(), ItemPages: c.pages(),
		ItemsEvicted: int64(c.count.ItemShrinkPage.Load()),
		DirtyPages:   c.dirtyNr.Load(), DirtyBytes: c.dirtyBytes.Load(),
		MetaRoomAvail: s.roomAvail.Load(), MetaRoomFreed: s.roomFreed.Load(), DataAvail: s.dataAvail.Load(),
	}
	stats.Fill(&m, &e.stats)
	return m
}

func (c *itemCache) pages() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return int64(c.idx.nr)
}
