// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"context"
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// CachedNext is [Engine.Next] without reading: it fails with EAGAIN if the cache does not have the
// answer. lk must cover last.
func (e *Engine) CachedNext(lk *lock.Lock, key, last *format.Key, buf []byte) (int, error) {
	if err := e.readable(lk, key); err != nil {
		return 0, err
	}
	k := packKey(key)
	switch n, res := e.cache.next(&k, packKey(last), buf); res {
	case done:
		k.unpackTo(key)
		return n, nil
	case notFound:
		return 0, syscall.ENOENT
	}
	return 0, syscall.EAGAIN
}

// TryBeginIn is [Engine.BeginIn] if that succeeds without waiting.
func (e *Engine) TryBeginIn(ctx context.Context, k Kind, t *Tx) bool {
	if e.BeginIn(expired, k, t) != nil {
		return false
	}
	t.ctx = ctx
	return true
}

// expired ends each wait at once.
var expired = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()
