// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"sync"

	"scoutfs/volume"
)

// listings are the open directories that programs have read from, by handle.
type listings struct {
	mu   sync.Mutex
	open map[uint64]*volume.Listing // guarded by mu
}

// of returns the listing of a handle, a new one at its first read.
func (l *listings) of(handle uint64) *volume.Listing {
	l.mu.Lock()
	defer l.mu.Unlock()
	if x := l.open[handle]; x != nil {
		return x
	}
	if l.open == nil {
		l.open = make(map[uint64]*volume.Listing)
	}
	x := new(volume.Listing)
	l.open[handle] = x
	return x
}

// end forgets the listing of a handle that is closed.
func (l *listings) end(handle uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.open, handle)
}
