// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"sync"

	"scoutfs/iouring"
)

// sharedPool is the process's rings. All devices use them, so that there are few,
// and the arena's slabs are registered once for all.
var sharedPool = sync.OnceValues(func() (*iouring.Pool, error) {
	p, err := iouring.NewPool(iouring.Options{})
	if err != nil {
		return nil, err
	}
	theArena.watch(func(mem []byte) {
		_ = p.AddBuffer(mem) // the pool counts a failure, and unregistered memory works too
	})
	return p, nil
})
