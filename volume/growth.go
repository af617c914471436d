// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"sync"
	"time"

	"scoutfs/format"
	"scoutfs/internal/synctestlock"
	"scoutfs/lock"
)

// The kernel looks at the size that it knows before it reads a page for a mapping, and sends no request: behind that
// size a program gets SIGBUS. Other mounts announce new sizes, but not those of the original or of earlier
// releases, and an announcement can be missed. So this mount also acquires the lock again for files that are in use
// here, and tells the kernel the new sizes. That costs the other mount a commit, so only the first time is
// immediate: the pause doubles while the other mount keeps writing.
//
// A read beyond that size sends GETATTR, but the kernel ignores the reply if the inode was invalidated, or a write
// has extended it, since the read began. The daemon cannot know when that was. So the first such request after
// another mount has had the lock also tells the size with Grow, which the kernel never ignores.

// GrowingKernel is a [KernelCache] that can be told that files have become longer.
type GrowingKernel interface {
	KernelCache
	// Grow tells that an inode has at least size bytes. It may wait for requests for pages.
	Grow(ino format.Ino, size uint64)
	// Prunes reports whether Prune works: then the inodes that the kernel still refers to are in use.
	Prunes() bool
}

const (
	growDelay    = 5 * time.Millisecond // until the kernel has forgotten what it does not use
	minGrowPause = 100 * time.Millisecond
	maxGrowPause = 2 * time.Second
	maxGrowWait  = 100 * time.Millisecond // for a page: the request that has it may wait for the lock
	maxSizeWait  = time.Second            // the same where such a request can use the lock
)

// growth is the files that may be growing on other mounts, by lock group.
type growth struct {
	mu     sync.Mutex
	groups map[uint64]*growing // +checklocks:mu
	wake   chan struct{}       // of capacity 1

	updates [64]synctestlock.Mutex // by group; held from reading a size until the kernel has it
}

func (g *growth) updateMutex(ino format.Ino) *synctestlock.Mutex {
	return &g.updates[group(ino)%uint64(len(g.updates))]
}

// awaitUpdates follows a truncation. A size that was read before it must reach the kernel before its reply does: else
// the file would be longer there, and its last page would show zeros behind the end.
func (g *growth) awaitUpdates(ino format.Ino) {
	mu := g.updateMutex(ino)
	mu.Lock()
	defer mu.Unlock()
}

// growing is the files of a group.
type growing struct {
	sizes map[format.Ino]uint64 // that the kernel knows; nil: the lock was not taken away since last time
	due   time.Time             // when to take the lock back, or to forget the group
	pause time.Duration         // until the next time
}

// watchSizes notes the sizes of files that are in use here before the lock of their group goes.
func (v *Volume) watchSizes(lk *lock.Lock) {
	if k, ok := v.kernel.(GrowingKernel); !ok || !k.Prunes() {
		return
	}
	grp := group(format.Ino(lk.Start.First))
	sizes := make(map[format.Ino]uint64)
	for _, ino := range v.refs.list(grp) {
		key := format.KeyInode(ino)
		var in format.Inode
		if _, ok := v.engine.Cached(lk, &key, format.Bytes(&in)); ok && isReg(&in) {
			sizes[ino] = in.Size
		} else if !ok && v.inherited {
			sizes[ino] = 0 // unknown
		}
	}
	if len(sizes) == 0 {
		return
	}
	g := &v.growth
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.groups == nil {
		g.groups = make(map[uint64]*growing)
	}
	x := g.groups[grp]
	if x == nil {
		x = &growing{due: time.Now().Add(growDelay)}
		g.groups[grp] = x
	}
	for ino, old := range x.sizes { // the kernel has not heard of a change since
		if size, ok := sizes[ino]; ok {
			sizes[ino] = min(size, old)
		}
	}
	x.sizes = sizes
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// next returns the files of a group whose time has come, or how long to wait for one.
func (g *growth) next() (sizes map[format.Ino]uint64, wait time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	wait = time.Hour
	for nr, x := range g.groups {
		left := time.Until(x.due)
		switch {
		case left > 0:
			wait = min(wait, left)
		case x.sizes == nil:
			delete(g.groups, nr)
		default:
			sizes, x.sizes = x.sizes, nil
			x.pause = min(max(2*x.pause, minGrowPause), maxGrowPause)
			x.due = time.Now().Add(x.pause)
			return sizes, 0
		}
	}
	return nil, wait
}

// growLoop tells the kernel how long files have become on other mounts.
func (v *Volume) growLoop(ctx context.Context) {
	for ctx.Err() == nil {
		v.work.Enter(ctx.Done())
		sizes, wait := v.growth.next()
		if sizes != nil {
			v.tellGrown(ctx, sizes)
		}
		v.work.Leave()
		if sizes != nil {
			continue
		}
		select {
		case <-ctx.Done():
		case <-v.growth.wake:
		case <-time.After(wait):
		}
	}
}

// tellGrown reads the sizes of files of one group again, and tells the kernel those that have grown. If none is
// in use any more, it does not ask for the lock. It keeps the lock until the kernel knows: else another mount could
// change a size again, and the kernel doubts an answer with the new one that it gets at this moment.
func (v *Volume) tellGrown(ctx context.Context, sizes map[format.Ino]uint64) {
	var used []format.Ino
	for ino := range sizes {
		if v.refs.used(ino) {
			used = append(used, ino)
		}
	}
	if len(used) == 0 {
		return
	}
	o := v.start(&Caller{Cancel: ctx.Done()})
	defer o.end()
	lk, err := o.acquire(lock.InodeGroup(used[0]), format.LockRead) // a size is nothing to invalidate
	if err != nil {
		return
	}
	mu := v.growth.updateMutex(used[0])
	mu.Lock()
	defer mu.Unlock()
	grown := make(map[format.Ino]uint64)
	for _, ino := range used {
		var in format.Inode
		if o.readInode(lk, ino, &in) == nil && isReg(&in) && blocksOf(in.Size) > blocksOf(sizes[ino]) { // the kernel looks at whole pages
			grown[ino] = in.Size
		}
	}
	if len(grown) > 0 {
		v.tellSizes(grown, maxGrowWait)
	}
}

// refreshSize tells the kernel the size of a file that another mount or thread may have extended.
func (o *op) refreshSize(lk *lock.Lock, ino format.Ino) {
	v := o.v
	if _, ok := v.kernel.(GrowingKernel); !ok {
		return
	}
	mu := v.growth.updateMutex(ino)
	mu.Lock()
	defer mu.Unlock()
	var in format.Inode
	if o.readInode(lk, ino, &in) != nil || !o.mayKnowLess(ino, in.Size) { // the caller has met the error too
		return
	}
	k, sizing := v.kernel.(SizingKernel)
	switch {
	case !isReg(&in):
		v.refs.clearStaleSize(ino)
	case sizing && !o.kernel.SizeReply && lk.Mode() != format.LockWrite:
		k.GrowUnlocked(ino, in.Size) // the request that has the last page may wait for the upgrade
		v.refs.clearMorePages(ino)
	default:
		v.tellSizes(map[format.Ino]uint64{ino: in.Size}, maxSizeWait)
		v.refs.clearStaleSize(ino)
	}
	v.resizes.told.set(ino, blocksOf(in.Size))
}

// tellSizes calls Grow, and waits for at most wait. The kernel sets a size before it waits for a page.
func (v *Volume) tellSizes(sizes map[format.Ino]uint64, wait time.Duration) {
	told := make(chan struct{})
	v.bg.Go(func() {
		defer close(told)
		for ino, size := range sizes {
			v.kernel.(GrowingKernel).Grow(ino, size)
		}
	})
	select {
	case <-told:
	case <-time.After(wait):
	}
}
