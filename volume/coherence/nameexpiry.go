// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"context"
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

// ShareLimits say how long other mounts wait while the names of a lone mount expire. After that
// they go on, and programs of this mount can see old names until the expiry has finished.
type ShareLimits struct {
	Find   *Limit // limits the wait until the daemon knows the names
	Expire *Limit // limits the further wait for threads that have locked their directories
}

// expiry takes the names without a time limit from the kernel. The mutex of the names guards it.
type expiry struct {
	names *NameRules
	// left has the names that are still to expire, and how often each was added. Each directory has
	// a task, so that a locked one does not delay the others.
	left        map[format.Ino]map[string]int
	found, done chan struct{}
}

var errSlowExpiry = errors.New("other mounts went on before the names had expired")

// Share expires the names that the kernel has kept, and waits for that. ctx ends with the mount.
func (n *NameRules) Share(ctx context.Context, limits ShareLimits) {
	x := n.startExpiry(ctx)
	if x == nil {
		return
	}
	if !limits.Find.await(n.tasks, x.found) {
		n.warn(errSlowExpiry)
		return
	}
	if !limits.Expire.await(n.tasks, x.done) {
		n.log.Info("programs have locked directories, whose names expire when those calls return")
	}
}

func (n *NameRules) startExpiry(ctx context.Context) *expiry {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.expiry != nil || !n.state.Kept || n.isAlone == nil {
		return n.expiry
	}
	n.keeping = false
	n.shares++
	x := &expiry{n, make(map[format.Ino]map[string]int), make(chan struct{}), make(chan struct{})}
	n.expiry = x
	taken := n.last.Add(lateTime.Duration)
	n.tasks.Go(func() { x.find(ctx, taken) })
	return x
}

// IsExpiring reports whether the work of [NameRules.Share] is under way.
func (n *NameRules) IsExpiring() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.expiry != nil
}

// find adds the names that are in use, and drops the others. taken is when the threads have taken
// the last replies without a time limit. A drop misses a name that a thread is just looking at, so
// each step has one.
func (x *expiry) find(ctx context.Context, taken time.Time) {
	n := x.names
	_ = n.conn.DropUnusedNames()
	n.tasks.Wait(max(0, time.Until(taken)), nil, ctx.Done())
	_ = n.conn.DropUnusedNames()
	err := n.volume.EachName(func(name Name) {
		n.mu.Lock()
		defer n.mu.Unlock()
		x.addLocked(name)
	})
	if !errors.Is(err, syscall.EINTR) {
		n.warn(err)
	}
	if err := n.conn.DropUnusedNames(); err != nil && ctx.Err() == nil {
		n.log.Info("other mounts wait until the kernel's missing names have run out", "because", err)
		n.tasks.Wait(max(0, time.Until(taken.Add(missingTime))), nil, ctx.Done())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	close(x.found)
	x.finishLocked()
}

func (x *expiry) addLocked(name Name) {
	if x.left[name.Dir] == nil {
		x.left[name.Dir] = make(map[string]int)
		x.names.tasks.Go(func() { x.expireIn(name.Dir) })
	}
	x.left[name.Dir][name.Name]++
}

// followLocked keeps a name from escaping by a rename.
func (x *expiry) followLocked(from, to Name, exchange bool) {
	mayBeKept := func(name Name) bool { return !syncs.IsClosed(x.found) || x.left[name.Dir][name.Name] > 0 }
	back := exchange && mayBeKept(to)
	if mayBeKept(from) {
		x.addLocked(to)
	}
	if back {
		x.addLocked(from)
	}
}

func (x *expiry) expireIn(dir format.Ino) {
	n := x.names
	n.mu.Lock()
	defer n.mu.Unlock()
	for left := x.left[dir]; len(left) > 0; {
		for _, name := range slices.Sorted(maps.Keys(left)) {
			added := left[name]
			n.unlocked(func() { n.warn(n.conn.ExpireName(Name{dir, name})) })
			if left[name] == added {
				delete(left, name)
			}
		}
	}
	delete(x.left, dir)
	x.finishLocked()
}

func (x *expiry) finishLocked() {
	if syncs.IsClosed(x.found) && len(x.left) == 0 {
		x.names.expiry = nil
		x.names.state = NameState{}
		close(x.done)
	}
}
