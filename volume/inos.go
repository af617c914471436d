// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"sync/atomic"
	"syscall"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// inoPool is a batch of inode numbers that the server gave to this mount.
type inoPool struct {
	mu   syncs.Mutex
	next format.Ino // guarded by mu
	n    uint64     // numbers left; guarded by mu
}

// dirLanes is the number of lock groups that new directories are spread over.
const dirLanes = 64

// lanes deal numbers for directories from several lock groups in turn. Directories that one mount
// has made then have separate locks, so that other mounts can fill them at the same time.
type lanes struct {
	// next has the next number of each lane, or 0 if the lane needs a new group.
	next [dirLanes]atomic.Uint64
	turn int // the lane of the next directory; under the mutex of the pool of directories
}

// abandon keeps new directories out of a group, because another mount changes those in it.
func (l *lanes) abandon(grp uint64) {
	for i := range l.next {
		if ino := l.next[i].Load(); ino != 0 && group(format.Ino(ino)) == grp {
			l.next[i].CompareAndSwap(ino, 0)
		}
	}
}

// newIno returns a number that no inode ever had. Directories have numbers of their own, so that
// they and files are in different lock groups. It blocks when it has to ask the server for a
// batch. See doc/reference/semantics.md#inode-numbers.
func (v *Volume) newIno(c context.Context, dir bool) (format.Ino, error) {
	perLock := v.tun.inoAllocPerLock()
	if dir && perLock == format.LockGroup {
		return v.newDirIno(c)
	}
	p := &v.inos[1]
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := v.refill(c, p); err != nil {
		return 0, err
	}
	ino := p.next
	p.next++
	p.n--
	if uint64(p.next)%format.LockGroup >= perLock {
		p.skipGroup()
	}
	return ino, nil
}

func (v *Volume) newDirIno(c context.Context) (format.Ino, error) {
	p := &v.inos[0]
	p.mu.Lock()
	defer p.mu.Unlock()
	lane := &v.lanes.next[v.lanes.turn]
	ino := format.Ino(lane.Swap(0))
	more := true
	if ino == 0 {
		if err := v.refill(c, p); err != nil {
			return 0, err
		}
		ino = p.next
		more = p.skipGroup() // otherwise the rest of the group may belong to another mount
	}
	if more && (ino+1)%format.LockGroup != 0 {
		lane.Store(uint64(ino + 1))
	}
	v.lanes.turn = (v.lanes.turn + 1) % dirLanes
	return ino, nil
}

// refill gets a batch from the server if the pool is empty. The caller holds the pool's mutex.
func (v *Volume) refill(c context.Context, p *inoPool) error {
	if p.n > 0 {
		return nil
	}
	r, err := v.service.AllocInodes(c, format.InoBatch)
	switch {
	case err != nil && c.Err() != nil:
		return syscall.EINTR
	case err != nil:
		return err
	case r.Nr == 0:
		return syscall.ENOSPC
	}
	p.next, p.n = r.Ino, r.Nr
	return nil
}

// skipGroup takes the rest of the next number's group out of the pool, and reports whether the
// pool had all of it. The caller holds the mutex.
func (p *inoPool) skipGroup() (whole bool) {
	rest := format.LockGroup - uint64(p.next)%format.LockGroup
	skip := min(rest, p.n)
	p.next += format.Ino(skip)
	p.n -= skip
	return skip == rest
}

func (t *Tunables) inoAllocPerLock() uint64 {
	if n := t.InoAllocPerLock.Load(); n > 0 && n < format.LockGroup {
		return n
	}
	return format.LockGroup
}
