// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import "sync/atomic"

// causes are the live values of [Causes].
type causes struct {
	timer, metaLow, dataLow, dirtyFull atomic.Int64
	revokeSync, revokeDrop             atomic.Int64
}

// Causes counts why the engine has committed or dropped items. The fields have the names of
// counters, see doc/interfaces.md#counters.
type Causes struct {
	TransCommitTimer int64 // commits after CommitInterval

	// These count operations that asked for a commit because the transaction had too little room.
	TransCommitMetaAllocLow  int64
	TransCommitDataAllocLow  int64
	TransCommitDirtyMetaFull int64

	LockInvalidateSync     int64 // revocations that needed a commit
	LockInvalidateCoverage int64 // revocations that dropped the cached items of their range
}

// Causes returns a snapshot.
func (e *Engine) Causes() Causes {
	c := &e.stats.causes
	return Causes{
		TransCommitTimer: c.timer.Load(), TransCommitMetaAllocLow: c.metaLow.Load(),
		TransCommitDataAllocLow: c.dataLow.Load(), TransCommitDirtyMetaFull: c.dirtyFull.Load(),
		LockInvalidateSync: c.revokeSync.Load(), LockInvalidateCoverage: c.revokeDrop.Load(),
	}
}
