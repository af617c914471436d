// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"sync/atomic"

	"scoutfs/base/stats"
	"scoutfs/srch"
)

// counter is a number that only grows.
type counter = *atomic.Int64

// liveCounters are the live values of [Metrics].
type liveCounters counterTable[atomic.Int64]

// Metrics are the counters of this package since the volume was opened. Their names
// are an interface, see doc/reference/interfaces.md#counters.
type Metrics counterTable[int64]

// counterTable lists the counters. N is a number, or an atomic one for the live values.
type counterTable[N any] struct {
	DataBadChunk               N // chunks that were found bad; not in the original
	DataCheckFailed            N // checked reads that had to be repeated; not in the original
	DataFallocateENOBUFSRetry  N
	DataWriteBeginENOBUFSRetry N
	DataReadAround             N // batches of blocks around a partial write; not in the original
	DataReadNeighbours         N // batches of small files; not in the original
	DataZeroCopyRead           N // reads into lent pages; not in the original
	DataZeroCopyWrite          N // writes from lent pages; not in the original
	DirBackrefExcessiveRetries N
	InodeDeleted               N
	LockInvalidateInode        N // inodes that the kernel had to drop for a revocation
	OrphanScan                 N
	OrphanScanAttempts         N
	OrphanScanCached           N
	OrphanScanEmpty            N
	OrphanScanError            N
	OrphanScanItem             N
	OrphanScanOmapSet          N
	SrchReadStale              N
	SrchSearchLog              N
	SrchSearchLogBlock         N
	SrchSearchRetryEmpty       N
	SrchSearchSorted           N
	SrchSearchSortedBlock      N
	SrchSearchXattrs           N
	Statfs                     N
	TotlReadCopied             N
	TotlReadItem               N
	TransCommitFsync           N // calls, also those that find nothing to commit
	TransCommitSyncFs          N // the same
	WkicStale                  N // weak reads that were repeated; not in the original
	WkicViews                  N // lookups of the trees for weak reads; not in the original

	CorruptDirentBackrefNameLen N
	CorruptDirentNameLen        N
	CorruptDirentReaddirNameLen N
	CorruptInodeBlockCounts     N
	CorruptSymlinkInodeSize     N
	CorruptSymlinkMissingItem   N
	CorruptSymlinkNotNullTerm   N
	CorruptWeakReads            N // failed reads of totals and of the xattr index
}

// Metrics returns the current values of the counters.
func (v *Volume) Metrics() Metrics {
	var m Metrics
	stats.Fill(&m, &v.m)
	weak := v.weak.Metrics()
	m.TotlReadItem, m.WkicStale, m.WkicViews, m.CorruptWeakReads = weak.Totals, weak.Stale, weak.Views, weak.Corrupt
	return m
}

// addSearch adds what a search has read.
func (m *liveCounters) addSearch(n *srch.SearchCounts) {
	m.SrchSearchLog.Add(n.SearchLog)
	m.SrchSearchLogBlock.Add(n.SearchLogBlock)
	m.SrchSearchSorted.Add(n.SearchSorted)
	m.SrchSearchSortedBlock.Add(n.SearchSortedBlock)
}
