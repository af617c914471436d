// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"math"
	"syscall"

	"scoutfs/format"
)

// noFile is the number of no inode, so no commit has lost its data.
const noFile format.Ino = math.MaxUint64

// SyncAll is sync(2) and syncfs(2): it commits all changes, including what programs have stored
// through mappings. Data that an earlier commit has lost is reported only once, so a caller that
// cannot pass the error on sets reportLost to false. dropsPages is for a kernel that has not sent
// its dirty pages yet.
func (v *Volume) SyncAll(c *Caller, dropsPages, reportLost bool) error {
	v.m.TransCommitSyncFs.Add(1)
	v.StoreAtimes(&Caller{Cancel: c.Cancel})
	o := v.start(c)
	defer o.end()
	if err := v.awaitMappedPages(&o.wait, dropsPages); err != nil {
		return err
	}
	if reportLost {
		return v.engine.SyncFile(&o.wait, 0, 0)
	}
	return v.engine.SyncFile(&o.wait, noFile, 0)
}

// awaitMappedPages waits for the pages that the kernel has begun to write back.
func (v *Volume) awaitMappedPages(ctx context.Context, dropsPages bool) error {
	inos := v.rules.Mappable()
	if !v.rules.HasKernel() || len(inos) == 0 {
		return nil
	}
	done := make(chan struct{})
	go func() { // a notification cannot be interrupted
		defer close(done)
		if dropsPages {
			v.rules.WriteMapped(inos)
		} else {
			v.rules.AwaitMapped(inos)
		}
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return syscall.EINTR
	}
}

// Commit makes all changes durable, for a call that has promised that of a name or an attribute.
// Unlike [Volume.Fsync] it reports no lost data, and fails only if the mount has ended.
func (v *Volume) Commit() error {
	v.m.TransCommitFsync.Add(1)
	return v.engine.CommitShared(context.Background())
}

// CommitNow is [Volume.Commit] for a call that has kept a lock. It waits for no other caller.
func (v *Volume) CommitNow() error {
	v.m.TransCommitFsync.Add(1)
	return v.engine.Commit(context.Background())
}
