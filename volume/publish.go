// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"time"
)

// A change that only an intent record has made durable is in no committed tree yet. So a call that
// reads those trees without a lock first has such changes committed, on all mounts. See
// doc/reference/semantics.md#fsync.

// weakPublishWait bounds the wait of a read that needs no server otherwise.
const weakPublishWait = 3 * time.Second

// awaitCommits is for a call that holds neither the transaction nor the mutex of an inode. Unless
// isPatient, it leaves out the mounts that hang or have died.
func (v *Volume) awaitCommits(ctx context.Context, isPatient bool) error {
	if v.publish == nil {
		return nil
	}
	return v.publish(ctx, isPatient)
}

// tryCommits is awaitCommits for figures that may lag, and that a mount shows without a server too.
func (v *Volume) tryCommits() {
	ctx, cancel := context.WithTimeout(context.Background(), weakPublishWait)
	defer cancel()
	_ = v.awaitCommits(ctx, false)
}

// prepareWeakRead lets a new state of the totals and the xattr index have all that is durable.
func (v *Volume) prepareWeakRead() {
	if v.weak.IsOutdated() {
		v.tryCommits()
	}
}
