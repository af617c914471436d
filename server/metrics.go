// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"sync/atomic"

	"scoutfs/server/internal/store"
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

// Counters count what all servers of a mount have done. They only grow. The
// zero value is ready; all methods are safe for concurrent use.
type Counters struct {
	store                                 store.Counters
	mergeStart, noFinalized, mergeTimeout atomic.Uint64
	fenceLeader, fenceError               atomic.Uint64
	openLogs, rotateLog                   atomic.Uint64
	mergeComplete                         atomic.Uint64
}

// CounterValues is a snapshot of Counters. The fields have the names of
// counters, see doc/interfaces.md#counters.
type CounterValues struct {
	ServerCommitHold   uint64 // handlers that entered a commit
	ServerCommitQueue  uint64 // handlers that waited for the end of one
	ServerCommitWorker uint64 // commits that were made, or failed

	LogMergeStart       uint64
	LogMergeComplete    uint64 // log merges that ended
	LogMergeNoFinalized uint64 // transactions opened without a reason for a merge
	LogMergeWaitTimeout uint64 // those opened after the wait for a merge start timed out

	QuorumFenceLeader uint64 // requests to fence an earlier leader
	QuorumFenceError  uint64 // starts that ended because of earlier leaders
	ReclaimedOpenLogs uint64 // open log trees of mounts that left or were fenced
	SrchRotateLog     uint64
	AllocAllocMeta    uint64 // metadata blocks that handlers took
	AllocFreeMeta     uint64 // metadata blocks that handlers freed
	AllocFreedFill    uint64 // lists of freed blocks that a trigger has filled
	AllocMove         uint64 // moves of data extents between the server and mounts
	AllocListAvailLo  uint64 // commits made for want of blocks to allocate
	AllocListFreedHi  uint64 // commits made for want of room for freed blocks
}

// Snapshot returns the values.
func (c *Counters) Snapshot() CounterValues {
	return CounterValues{
		ServerCommitHold: c.store.Holds.Load(), ServerCommitQueue: c.store.Waits.Load(), ServerCommitWorker: c.store.Commits.Load(),
		LogMergeStart: c.mergeStart.Load(), LogMergeNoFinalized: c.noFinalized.Load(), LogMergeWaitTimeout: c.mergeTimeout.Load(),
		QuorumFenceLeader: c.fenceLeader.Load(), QuorumFenceError: c.fenceError.Load(),
		ReclaimedOpenLogs: c.openLogs.Load(), SrchRotateLog: c.rotateLog.Load(),
		AllocAllocMeta: c.store.AllocMeta.Load(), AllocFreeMeta: c.store.FreeMeta.Load(), AllocMove: c.store.AllocMove.Load(),
		AllocFreedFill:   c.store.FreedFill.Load(),
		AllocListAvailLo: c.store.AvailLow.Load(), AllocListFreedHi: c.store.FreedHigh.Load(), LogMergeComplete: c.mergeComplete.Load(),
	}
}
