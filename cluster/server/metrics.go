// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"sync/atomic"

	"scoutfs/base/stats"
	"scoutfs/btree/view"
	"scoutfs/cluster/server/store"
)

// Metrics is a snapshot of what one server has done.
type Metrics struct {
	Commits      uint64
	CommitErrors uint64
	Mounts       int // mounted clients
}

// counts are the sources of Metrics.
type counts struct {
	commits, commitErrors atomic.Uint64
	mounts                atomic.Int64
}

// Metrics returns a snapshot. It does not block.
func (s *Server) Metrics() Metrics {
	return Metrics{
		Commits: s.count.commits.Load(), CommitErrors: s.count.commitErrors.Load(),
		Mounts: int(s.count.mounts.Load()),
	}
}

// DamagedBlocks returns the blocks that the last log merges have had to leave out. It does not
// block.
func (s *Server) DamagedBlocks() []view.DamagedBlock { return s.merge.damage.blocks() }

// Counters count what all servers of a mount have done. They only grow. The
// zero value is ready; all methods are safe for concurrent use.
type Counters struct {
	live  counterTable[atomic.Uint64]
	store store.Counters // has some of them instead
}

// CounterValues is a snapshot of Counters. The fields have the names of
// counters, see doc/reference/interfaces.md#counters.
type CounterValues counterTable[uint64]

// counterTable lists the counters. N is a number, or an atomic one for the live values.
type counterTable[N any] struct {
	ServerCommitHold   N // handlers that entered a commit
	ServerCommitQueue  N // handlers that waited for the end of one
	ServerCommitWorker N // commits that were made, or failed

	ServerReplayedRecords N // intent records of dead mounts

	LogMergeStart       N
	LogMergeComplete    N // log merges that ended
	LogMergeNoFinalized N // transactions opened without a reason for a merge
	LogMergeWaitTimeout N // transactions opened after the wait for a merge start timed out

	QuorumFenceLeader N // requests to fence an earlier leader
	QuorumFenceError  N // starts that ended because of earlier leaders
	ReclaimedOpenLogs N // open log trees of mounts that left or were fenced
	SrchRotateLog     N
	AllocAllocMeta    N // metadata blocks that handlers took
	AllocFreeMeta     N // metadata blocks that handlers freed
	AllocFreedFill    N // lists of freed blocks that a trigger has filled
	AllocMove         N // moves of data extents between the server and mounts
	AllocListAvailLo  N // commits made for want of blocks to allocate
	AllocListFreedHi  N // commits made for want of room for freed blocks
}

// Snapshot returns the values.
func (c *Counters) Snapshot() CounterValues {
	var v CounterValues
	stats.Fill(&v, &c.live)
	stats.Fill(&v, &c.store)
	return v
}
