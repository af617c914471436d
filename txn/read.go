// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"context"
	"syscall"

	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// Lookup copies the value of an item to buf, as far as it fits, and returns its
// full length. lk covers the key and is held R or W. It sees the changes of open
// operations of this mount. A hit neither blocks nor allocates; a miss asks the
// server for roots and reads the device. If ctx has a method IsScan that returns true, a miss
// may read ahead: see doc/reference/semantics.md#reading-ahead.
//
// It fails with ENOENT, EINVAL for a wrong lock, EINTR when ctx is done, ENOLINK
// after Abort, or as reading blocks does, EIO at the latest.
func (e *Engine) Lookup(ctx context.Context, lk *lock.Lock, key *format.Key, buf []byte) (int, error) {
	if err := e.readable(lk, key); err != nil {
		return 0, err
	}
	e.cache.count.ItemLookup.Add(1)
	k := packKey(key)
	for {
		n, res := e.cache.lookup(&k, buf)
		switch res {
		case done:
			return n, nil
		case notFound:
			return 0, syscall.ENOENT
		}
		if err := e.miss(ctx, lk, k); err != nil {
			return 0, err
		}
	}
}

// Next finds the first item with a key from *key to *last, or to the end of
// lk's range if that is less, sets *key to its key and returns its value and
// errors as Lookup does. last may be nil. On an error *key is unchanged.
func (e *Engine) Next(ctx context.Context, lk *lock.Lock, key, last *format.Key, buf []byte) (int, error) {
	if err := e.readable(lk, key); err != nil {
		return 0, err
	}
	if last == nil || lk.End.Less(last) {
		last = &lk.End
	}
	e.cache.count.ItemNext.Add(1)
	k, end := packKey(key), packKey(last)
	for {
		n, res := e.cache.next(&k, end, buf)
		switch res {
		case done:
			k.unpackTo(key)
			return n, nil
		case notFound:
			return 0, syscall.ENOENT
		}
		if err := e.miss(ctx, lk, k); err != nil {
			return 0, err
		}
	}
}

// NextKeys finds the keys of the items from key to *last, or to the end of lk's range if that is
// less, in order. It returns how many it has put into keys: fewer than fit there if that was all.
// Errors are those of Next.
func (e *Engine) NextKeys(
	ctx context.Context, lk *lock.Lock, key, last *format.Key, keys []format.Key,
) (n int, err error) {
	if err := e.readable(lk, key); err != nil {
		return 0, err
	}
	if lk.End.Less(last) {
		last = &lk.End
	}
	e.cache.count.ItemNext.Add(1)
	k, end := packKey(key), packKey(last)
	for {
		got, res := e.cache.nextKeys(&k, end, keys[n:])
		n += got
		if res != missing {
			return n, nil
		}
		if err := e.miss(ctx, lk, k); err != nil {
			return n, err
		}
	}
}

// readable refuses reads that a lock does not allow.
func (e *Engine) readable(lk *lock.Lock, key *format.Key) error {
	if lk.Mode() == format.LockWriteOnly || !lk.Covers(key) {
		return syscall.EINVAL
	}
	if e.dead.Load() {
		return syscall.ENOLINK
	}
	return nil
}

// miss loads the range around a key and keeps to the budget.
func (e *Engine) miss(ctx context.Context, lk *lock.Lock, k pkey) error {
	e.cache.shrink()
	return e.load(ctx, lk, k)
}

// Revoke is the items' part of a lock's revocation: it commits the dirty items under lk
// and, unless W becomes R, drops all items in its range. Meanwhile lk has no user in a
// mode that new does not serve. Revoke waits for the commit without a limit and fails
// only after Abort. See doc/design/locking.md#cluster-locks.
func (e *Engine) Revoke(lk *lock.Lock, old, new format.LockMode, lastDirty uint64) error {
	start, end := packKey(&lk.Start), packKey(&lk.End)
	if old == format.LockWrite || old == format.LockWriteOnly {
		// The next holder reads only what is committed. Changes of earlier transactions are
		// committed already.
		if lastDirty != 0 && lastDirty >= e.Seq() {
			e.stats.causes.LockInvalidateSync.Add(1)
			if err := e.Commit(e.ctx); err != nil {
				return err
			}
		}
		for e.cache.isDirty(start, end) {
			if err := e.Commit(e.ctx); err != nil {
				return err
			}
		}
	}
	// No other mount can change the items while this one keeps a read lock.
	if old == format.LockWrite && new == format.LockRead {
		return nil
	}
	e.stats.causes.LockInvalidateCoverage.Add(1)
	e.cache.drop(start, end)
	return nil
}
