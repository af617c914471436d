// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/format"
	"scoutfs/internal/sizenews"
)

// The kernel sends no request for mmap, and none for a page fault behind the size that it knows:
// the program gets SIGBUS. So a call that adds a page to a file returns only when the kernels of
// all mounts that use the file know its new size. See doc/locking.md#sizes.

// announceWait bounds the wait for a server that does not answer.
const announceWait = sizenews.ServerWait + time.Second

// announcer knows which files other mounts may use. They cannot begin to use one while this mount
// has the write lock of its group.
type announcer struct {
	send func(ctx context.Context, ino format.Ino, size uint64, again bool) ([16]uint64, error)
	ctx  context.Context // of the volume's background work

	// fresh has the last inodes that were created under the present write lock of their group: the
	// number of the first one, freshShift bits up, and how many follow it.
	fresh   [256]atomic.Uint64
	overdue atomic.Int32 // requests that have taken too long, and still have no answer

	mu   sync.Mutex
	used map[uint64]groupBits // by group, under its present write lock; +checklocks:mu
}

const (
	freshShift = 10
	freshMask  = 1<<freshShift - 1
)

func (a *announcer) freshOf(grp uint64) *atomic.Uint64 { return &a.fresh[grp%uint64(len(a.fresh))] }

// created notes an inode that no other mount can know. The caller holds the write lock.
func (a *announcer) created(ino format.Ino) {
	slot, n := a.freshOf(group(ino)), uint64(ino)
	if run := slot.Load(); n%format.LockGroup != 0 && run>>freshShift+run&freshMask+1 == n {
		slot.CompareAndSwap(run, run+1)
	} else if n<<freshShift>>freshShift == n {
		slot.Store(n << freshShift)
	}
}

func (a *announcer) isFresh(ino format.Ino) bool {
	run := a.freshOf(group(ino)).Load()
	return run != 0 && uint64(ino)-run>>freshShift <= run&freshMask
}

// forget is called before the write lock of a group goes.
func (a *announcer) forget(grp uint64) {
	a.freshOf(grp).Store(0)
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.used, grp)
}

func (a *announcer) usedElsewhere(ino format.Ino) (used, known bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	bits, known := a.used[group(ino)]
	return bits.has(ino), known
}

func (a *announcer) setUsed(grp uint64, bits groupBits) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.used == nil {
		a.used = make(map[uint64]groupBits)
	}
	a.used[grp] = bits
}

// noteGrowth follows a change of the operation's inodes that is kept.
func (o *op) noteGrowth() {
	for i := range o.inodes[:o.ninodes] {
		if s := &o.inodes[i]; s.fresh {
			o.v.announcer.created(s.ino)
		} else if s.addsPage() {
			o.grown, o.grownSize = s.ino, s.in.Size
		}
	}
}

// announce tells the mounts that use a file its new size. The caller holds the write lock, so no
// later size can overtake this one.
func (v *Volume) announce(ino format.Ino, size uint64) {
	a := &v.announcer
	if a.send == nil || a.isFresh(ino) || ino > sizenews.MaxIno || a.overdue.Load() > 0 {
		return
	}
	used, known := a.usedElsewhere(ino)
	if known && !used {
		return
	}
	if !known && v.clients != nil {
		if n, leads := v.clients(); leads && n == 1 {
			return
		}
	}
	answer := make(chan groupBits, 1)
	go func() {
		defer close(answer)
		if bits, err := a.send(a.ctx, ino, size, known); err == nil { // otherwise the mount ends
			answer <- bits
		}
	}()
	select {
	case bits, ok := <-answer:
		if ok {
			a.setUsed(group(ino), bits)
		}
	case <-time.After(announceWait):
		a.overdue.Add(1)
		go func() {
			<-answer
			a.overdue.Add(-1)
		}()
	}
}

// Grown tells the kernel that another mount, which has the write lock, has made a file longer. It
// returns the inodes of that group whose sizes this mount wants to be told.
func (v *Volume) Grown(ino format.Ino, size uint64) (bits [16]uint64) {
	k, ok := v.kernel.(SizingKernel)
	if !ok || !k.Prunes() { // its references do not say which files are in use
		return bits
	}
	if v.refs.used(ino) && v.refs.hasStaleSize(ino) { // otherwise the news is late: this mount has had the lock since
		k.Prune([]format.Ino{ino})
		k.GrowUnlocked(ino, size)
	}
	return v.refs.bits(group(ino))
}
