// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"sync/atomic"

	"scoutfs/srch"
)

// counter is a number that only grows.
type counter = *atomic.Int64

// counters are the live values of [Metrics].
type counters struct {
	fallocateRetry, writeBeginRetry                  atomic.Int64
	backrefRetries, inodeDeleted                     atomic.Int64
	scans, scanAttempts, scanCached, scanEmpty       atomic.Int64
	scanError, scanItem, scanMapSet, statfs          atomic.Int64
	fsync, syncAll, revokedInodes                    atomic.Int64
	totalsCopied                                     atomic.Int64
	searches, searchEmpty, searchStale               atomic.Int64
	searchLog, searchLogBlock                        atomic.Int64
	searchSorted, searchSortedBlock                  atomic.Int64
	corruptBackref, corruptName, corruptReaddir      atomic.Int64
	corruptBlockCounts, corruptSymlinkSize           atomic.Int64
	corruptSymlinkMissing, corruptSymlinkTermination atomic.Int64
}

// Metrics are the counters of this package since the volume was opened. Their names
// are an interface, see doc/interfaces.md#counters.
type Metrics struct {
	DataFallocateENOBUFSRetry  int64
	DataWriteBeginENOBUFSRetry int64
	DirBackrefExcessiveRetries int64
	InodeDeleted               int64
	LockInvalidateInode        int64 // inodes that the kernel had to drop for a revocation
	OrphanScan                 int64
	OrphanScanAttempts         int64
	OrphanScanCached           int64
	OrphanScanEmpty            int64
	OrphanScanError            int64
	OrphanScanItem             int64
	OrphanScanOmapSet          int64
	SrchReadStale              int64
	SrchSearchLog              int64
	SrchSearchLogBlock         int64
	SrchSearchRetryEmpty       int64
	SrchSearchSorted           int64
	SrchSearchSortedBlock      int64
	SrchSearchXattrs           int64
	Statfs                     int64
	TotlReadCopied             int64
	TotlReadItem               int64
	TransCommitFsync           int64 // calls, also those that find nothing to commit
	TransCommitSyncFs          int64 // the same
	WkicStale                  int64 // not in the original: reads that were repeated
	WkicViews                  int64 // and times that the trees were looked up

	CorruptDirentBackrefNameLen int64
	CorruptDirentNameLen        int64
	CorruptDirentReaddirNameLen int64
	CorruptInodeBlockCounts     int64
	CorruptSymlinkInodeSize     int64
	CorruptSymlinkMissingItem   int64
	CorruptSymlinkNotNullTerm   int64
	CorruptWeakReads            int64 // of totals and of the xattr index
}

// Metrics returns the current values of the counters.
func (v *Volume) Metrics() Metrics {
	m, weak := &v.m, v.weak.Metrics()
	return Metrics{
		DataFallocateENOBUFSRetry:  m.fallocateRetry.Load(),
		DataWriteBeginENOBUFSRetry: m.writeBeginRetry.Load(),
		DirBackrefExcessiveRetries: m.backrefRetries.Load(),
		InodeDeleted:               m.inodeDeleted.Load(),
		LockInvalidateInode:        m.revokedInodes.Load(),
		OrphanScan:                 m.scans.Load(),
		OrphanScanAttempts:         m.scanAttempts.Load(),
		OrphanScanCached:           m.scanCached.Load(),
		OrphanScanEmpty:            m.scanEmpty.Load(),
		OrphanScanError:            m.scanError.Load(),
		OrphanScanItem:             m.scanItem.Load(),
		OrphanScanOmapSet:          m.scanMapSet.Load(),
		SrchReadStale:              m.searchStale.Load(),
		SrchSearchLog:              m.searchLog.Load(),
		SrchSearchLogBlock:         m.searchLogBlock.Load(),
		SrchSearchRetryEmpty:       m.searchEmpty.Load(),
		SrchSearchSorted:           m.searchSorted.Load(),
		SrchSearchSortedBlock:      m.searchSortedBlock.Load(),
		SrchSearchXattrs:           m.searches.Load(),
		Statfs:                     m.statfs.Load(),
		TotlReadCopied:             m.totalsCopied.Load(),
		TotlReadItem:               weak.Totals,
		TransCommitFsync:           m.fsync.Load(),
		TransCommitSyncFs:          m.syncAll.Load(),
		WkicStale:                  weak.Stale,
		WkicViews:                  weak.Views,

		CorruptDirentBackrefNameLen: m.corruptBackref.Load(),
		CorruptDirentNameLen:        m.corruptName.Load(),
		CorruptDirentReaddirNameLen: m.corruptReaddir.Load(),
		CorruptInodeBlockCounts:     m.corruptBlockCounts.Load(),
		CorruptSymlinkInodeSize:     m.corruptSymlinkSize.Load(),
		CorruptSymlinkMissingItem:   m.corruptSymlinkMissing.Load(),
		CorruptSymlinkNotNullTerm:   m.corruptSymlinkTermination.Load(),
		CorruptWeakReads:            weak.Corrupt,
	}
}

// addSearch adds what a search has read.
func (m *counters) addSearch(n *srch.SearchCounts) {
	m.searchLog.Add(n.SearchLog)
	m.searchLogBlock.Add(n.SearchLogBlock)
	m.searchSorted.Add(n.SearchSorted)
	m.searchSortedBlock.Add(n.SearchSortedBlock)
}
