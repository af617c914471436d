// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"slices"
	"sync"
	"time"

	"scoutfs/format"
)

// The stat by which the daemon lowers the kernel's size clears the last page when its thread
// continues. Another mount must not extend the file before that, or the thread would clear the new
// bytes. So a revocation waits for it, but only for returnTime: the stat may need the next grant.

// ownStats are the calls of stat that the daemon is making.
type ownStats struct {
	mu   sync.Mutex
	list []ownStat // +checklocks:mu
}

type ownStat struct {
	ino      format.Ino
	returned chan struct{}
}

func (s *ownStats) begin(ino format.Ino) (end func()) {
	own := ownStat{ino, make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, own)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.list = slices.DeleteFunc(s.list, func(x ownStat) bool { return x == own })
		close(own.returned)
	}
}

// next returns a channel that is closed when a stat of ino returns, or nil if there is none.
func (s *ownStats) next(ino format.Ino) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.list {
		if x.ino == ino {
			return x.returned
		}
	}
	return nil
}

func (k *Cache) awaitOwnStats(ino format.Ino) {
	for left := returnTime; left > 0; {
		returned := k.ownStats.next(ino)
		if returned == nil {
			return
		}
		began := time.Now()
		k.tasks.Wait(left, returned, nil)
		left -= time.Since(began)
	}
}

// stat makes the kernel ask for the size of a file, and closes file and done. If the size changes,
// the call returns only after the reply to the READ: it waits for that page, to clear what lies
// behind the end. The file may have grown again by then, so these pages are dropped. It may
// even have its old size again, so they are always dropped if [Cache.Shrink] has left meanwhile.
func (k *Cache) stat(ino format.Ino, file File, size uint64, left <-chan struct{}, done chan<- struct{}) {
	defer close(done)
	defer file.Close()
	before, _ := file.CachedSize()
	end := k.ownStats.begin(ino)
	file.Refresh()
	end()
	if after, _ := file.CachedSize(); after != before || isClosed(left) {
		k.invalidatePages(ino, byteRange{int64(size), maxOffset})
	}
}
