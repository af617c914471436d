// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import "scoutfs/base/stats"

// Causes counts why the engine has committed or dropped items. The fields have the names of
// counters, see doc/reference/interfaces.md#counters.
type Causes causeTable[int64]

// causeTable lists the counters. N is a number, or an atomic one for the live values.
type causeTable[N any] struct {
	TransCommitTimer N // commits after CommitInterval

	// These count operations that asked for a commit because the transaction had too little room.
	TransCommitMetaAllocLow  N
	TransCommitDataAllocLow  N
	TransCommitDirtyMetaFull N

	LockInvalidateSync     N // revocations that needed a commit
	LockInvalidateCoverage N // revocations that dropped the cached items of their range
}

// Causes returns a snapshot.
func (e *Engine) Causes() Causes {
	var c Causes
	stats.Fill(&c, &e.stats.causes)
	return c
}
