// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"errors"
	"syscall"

	"scoutfs/cluster/messages"
)

// Trim is FITRIM: it commits what this mount has deleted, has the free data blocks of the volume in
// r discarded, and returns their bytes. See doc/reference/ioctls.md#fitrim.
func (v *Volume) Trim(c *Caller, r messages.TrimRange) (bytes uint64, err error) {
	if v.readOnly {
		return 0, syscall.EROFS
	}
	if v.trim == nil {
		return 0, syscall.EOPNOTSUPP
	}
	err = c.Killable(func(killed context.Context) error {
		ctx, cancel := context.WithCancelCause(context.Background())
		defer cancel(nil)
		dying, restart := killed.Done(), v.waits.onRestart()
		go func() {
			select {
			case <-dying:
				cancel(syscall.EINTR)
			case <-restart: // an upgrade must not wait for the whole device
				cancel(ErrRestart)
			case <-v.stopped:
				cancel(v.waits.closedWith())
			case <-ctx.Done():
			}
		}()
		v.orphans.awaitDeletions(ctx)
		err := v.engine.Commit(ctx)
		if err == nil {
			bytes, err = v.trim(ctx, r)
		}
		if errors.Is(err, syscall.EINTR) && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	})
	return bytes, err
}
