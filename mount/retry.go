// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"errors"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// A server whose metadata device fails answers with EIO until another member leads. That is no
// error of this mount, so the mount repeats the requests that programs wait for. The protocol has
// the same error for damaged metadata, which no other leader can read either: hence the limit.
var (
	retryPause = syncs.Scaled(time.Second)
	retryLimit = syncs.Scaled(45 * time.Second)
)

// retryServer calls ask until its error is not EIO. It returns the errors of this mount's own
// server at once, since that server uses the devices of this host.
func retryServer[T any](ctx context.Context, m *Mount, ask func(context.Context) (T, error)) (T, error) {
	for tries := retryLimit / retryPause; ; tries-- {
		resp, err := ask(ctx)
		if !errors.Is(err, syscall.EIO) || tries == 0 || m.runner.running() != nil {
			return resp, err
		}
		select {
		case <-ctx.Done(): // the next call returns the error for that
		case <-m.ctx.Done():
		case <-time.After(retryPause):
		}
	}
}

// AllocInodes gets new inode numbers. The numbers of a failed request are never used.
func (s service) AllocInodes(ctx context.Context, count uint64) (format.NetInoRange, error) {
	if s.m.IsSnapshot() {
		return format.NetInoRange{}, syscall.EROFS
	}
	return retryServer(ctx, s.m, func(ctx context.Context) (format.NetInoRange, error) {
		return s.Client.AllocInodes(ctx, count)
	})
}

// GetLastSeq asks up to which sequence number all transactions are committed.
func (s service) GetLastSeq(ctx context.Context) (uint64, error) {
	return retryServer(ctx, s.m, s.Client.GetLastSeq)
}
