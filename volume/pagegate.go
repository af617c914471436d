// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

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
	closed map[format.Ino]int // operations that keep the inode's pages out; +checklocks:mu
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

// isClosed reports whether the kernel must wait with reading pages of ino.
func (g *pageGate) isClosed(ino format.Ino) bool {
	if g.count.Load() == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closed[ino] > 0
}

// closePages makes the kernel write back and drop the pages of the operation's inodes, and
// keeps new ones out until open is called. Programs store to mapped pages without a request; so
// only an inode without pages has all stores in its data version. The inodes are locked for writing.
func (o *op) closePages() (open func()) {
	o.gatePages(1)
	if o.v.kernel != nil {
		for i := range o.inodes[:o.ninodes] {
			o.v.flushPages(o.inodes[i].ino)
		}
	}
	return func() {
		o.gatePages(-1)
		for i := range o.inodes[:o.ninodes] {
			o.v.waits.wakeIf(o.inodes[i].ino, func(w *waiter) bool { return w.op == waitPages })
		}
	}
}

// flushPages makes the kernel write back and drop the pages of an inode whose cluster lock the
// caller holds.
func (v *Volume) flushPages(ino format.Ino) {
	defer v.space.needPages(inoRange{ino, ino})()
	v.kernel.InvalidateInode(ino, true)
	v.syncPages([]format.Ino{ino})
}

// gatePages changes the gate under the inodes' mutexes: a read has either looked at
// the gate before, and then the kernel holds its page locked, or sees the change.
func (o *op) gatePages(n int) {
	o.lockStripes()
	defer o.unlockStripes()
	for i := range o.inodes[:o.ninodes] {
		o.v.pages.add(o.inodes[i].ino, n)
	}
}
