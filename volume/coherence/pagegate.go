// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"sync"
	"sync/atomic"

	"scoutfs/format"
)

// pageGate lists inodes whose pages the kernel must not read, since their data is
// about to go offline or to move to another file.
type pageGate struct {
	count atomic.Int32 // inodes in closed, so that a read needs no mutex while there are none

	mu     sync.Mutex
	closed map[format.Ino]int // operations that keep the inode's pages out; guarded by mu
}

// add counts operations that keep the pages of ino out.
func (g *pageGate) add(ino format.Ino, n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed == nil {
		g.closed = make(map[format.Ino]int)
	}
	if n += g.closed[ino]; n > 0 {
		g.closed[ino] = n
	} else {
		delete(g.closed, ino)
	}
	g.count.Store(int32(len(g.closed)))
}

// PagesClosed reports whether the kernel must wait before it reads pages of ino.
func (r *Rules) PagesClosed(ino format.Ino) bool {
	g := &r.pages
	if g.count.Load() == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closed[ino] > 0
}

// ClosePages keeps new pages of an inode out of the kernel until [Rules.OpenPages].
func (r *Rules) ClosePages(ino format.Ino) { r.pages.add(ino, 1) }

// OpenPages undoes [Rules.ClosePages], and lets the reads continue that have waited.
func (r *Rules) OpenPages(ino format.Ino) {
	r.pages.add(ino, -1)
	r.volume.WakePages(ino)
}

// FlushPages makes the kernel write back and drop the pages of an inode whose cluster lock the
// caller holds.
func (r *Rules) FlushPages(ino format.Ino) {
	if r.kernel == nil {
		return
	}
	r.dropPages(ino)
	r.syncPages([]format.Ino{ino})
}
