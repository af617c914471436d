// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"syscall"
)

// SyncAll is sync(2) and syncfs(2): it commits all changes, including what programs have stored
// through mappings. dropsPages is for a kernel that has not sent its dirty pages yet.
func (v *Volume) SyncAll(c *Caller, dropsPages bool) error {
	v.m.TransCommitSyncFs.Add(1)
	v.StoreAtimes(&Caller{Cancel: c.Cancel})
	o := v.start(c)
	defer o.end()
	if err := v.awaitMappedPages(&o.wait, dropsPages); err != nil {
		return err
	}
	return v.engine.Sync(&o.wait)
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

// Persist makes all changes durable, for a call that has promised that of a name or an attribute.
// Unlike [Volume.Fsync] it cannot be interrupted, and fails only if the mount has ended.
func (v *Volume) Persist() error {
	v.m.TransCommitFsync.Add(1)
	return v.engine.Persist(context.Background())
}

// PersistNow is [Volume.Persist] for a call that has kept a lock. It waits for no other caller.
func (v *Volume) PersistNow() error {
	v.m.TransCommitFsync.Add(1)
	return v.engine.PersistNow(context.Background())
}
