// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// Cached is [Engine.Lookup] without reading: ok is false if the item does not exist or is not
// cached.
func (e *Engine) Cached(lk *lock.Lock, key *format.Key, buf []byte) (n int, ok bool) {
	if e.readable(lk, key) != nil {
		return 0, false
	}
	k := packKey(key)
	n, res := e.cache.lookup(&k, buf)
	return n, res == done
}
