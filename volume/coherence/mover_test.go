// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/format"
)

const (
	oldParent format.Ino = 1 * format.LockGroup
	newParent format.Ino = 2 * format.LockGroup
	movedDir  format.Ino = 3 * format.LockGroup
	firstJob  format.Ino = 4 * format.LockGroup
)

// jobTree is a kernel and a volume in which only movedDir has left oldParent.
type jobTree struct {
	NameConn
	NameVolume
	names             NameRules
	compared, lookups atomic.Int64
}

// newJobTree lists movedDir, and count other directories in the groups that follow it.
func newJobTree(count int) *jobTree {
	j := new(jobTree)
	j.names.Init(j, Goroutines{}, noLog)
	j.names.SetVolume(j)
	j.list(movedDir)
	for nr := range format.Ino(count) {
		j.list(firstJob + nr)
	}
	return j
}

func (j *jobTree) list(ino format.Ino) { j.names.Place(j.names.Begin(oldParent), fmt.Sprint(ino), ino) }

func (*jobTree) References(format.Ino) uint64         { return 1 }
func (*jobTree) IsRemoved(format.Ino, time.Time) bool { return false }

func (j *jobTree) LeadsTo(name Name, ino format.Ino, _ time.Time) bool {
	j.compared.Add(1)
	return ino != movedDir || name.Dir == newParent
}

func (*jobTree) PathOf(format.Ino, time.Time) []Name { return []Name{{newParent, "moved"}} }

func (j *jobTree) LookUp(name Name) error {
	j.lookups.Add(1)
	j.names.Place(j.names.Begin(name.Dir), name.Name, movedDir)
	return nil
}

// TestRoundDoubtsOnlyWhatCanHaveMoved counts the names that each of a series of rounds compares
// with the volume, and those that it makes the kernel look up.
func TestRoundDoubtsOnlyWhatCanHaveMoved(t *testing.T) {
	j := newJobTree(40_000)
	for _, step := range []struct {
		what              string
		lost              []format.Ino
		compared, lookups int64
	}{
		{"a change of the parent", []format.Ino{oldParent}, 0, 0},
		{"a move", []format.Ino{oldParent, newParent, movedDir}, 1, 1},
		{"no change", nil, 0, 0},
		{"a change of the moved directory", []format.Ino{movedDir}, 0, 0},
		{"a change in one group of jobs", []format.Ino{firstJob}, format.LockGroup, 0},
		{"another change of the parent", []format.Ino{oldParent}, 0, 0},
	} {
		for _, ino := range step.lost {
			j.names.LoseLock(ino)
		}
		j.names.moveAll(nil)
		compared, lookups := j.compared.Swap(0), j.lookups.Swap(0)
		if compared != step.compared || lookups != step.lookups {
			t.Errorf("after %s a round compares %d names and looks up %d, want %d and %d",
				step.what, compared, lookups, step.compared, step.lookups)
		}
	}
}

// queuedTree is a jobTree whose kernel refuses to move the directory until free is closed.
type queuedTree struct {
	*jobTree
	free chan struct{}
}

func (queuedTree) ParentOf(format.Ino) format.Ino           { return oldParent }
func (queuedTree) InvalInode(format.Ino, int64, int64) bool { return true }

func (q queuedTree) MoveName(format.Ino, Name) error {
	<-q.free
	return nil
}

func (q queuedTree) LookUp(Name) error {
	if !syncs.IsClosed(q.free) {
		return syscall.ESTALE
	}
	return nil
}

// TestCallWaitsWhileRenamesFinish: a round queues behind renames that take a second each. The call
// that needs the round gives up only if that queue stands still, or after the longest wait.
func TestCallWaitsWhileRenamesFinish(t *testing.T) {
	const thread = 7
	for _, c := range []struct {
		what         string
		renames      int
		to           format.Ino
		stall, waits time.Duration
		expired      uint64
	}{
		{"a long queue", 20, newParent, 0, 20 * time.Second, 0},
		{"a queue that stops", 3, newParent, time.Hour, 8 * time.Second, 1},
		{"renames outside the queue", 20, oldParent, 0, 5 * time.Second, 1},
		{"an endless queue", 100, newParent, 0, time.Minute, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := queuedTree{newJobTree(0), make(chan struct{})}
			n := &q.names
			n.conn = q
			n.Move(n.Begin(newParent), "moved", movedDir, thread)
			go func() {
				for range c.renames {
					time.Sleep(time.Second)
					n.Renamed(Name{oldParent, "a"}, Name{c.to, "b"}, false)
				}
				time.Sleep(c.stall)
				close(q.free)
			}()
			began, before := time.Now(), moveWait.expired.Load()
			n.AwaitMoves(newParent, thread)
			waits, expired := time.Since(began), moveWait.expired.Load()-before
			if waits != c.waits || expired != c.expired {
				t.Errorf("beside %s the call waits %v and expires %d times, want %v and %d",
					c.what, waits, expired, c.waits, c.expired)
			}
			<-q.free
		})
	}
}

// renamedTree is a jobTree whose kernel has the directory in a parent that the test sets.
type renamedTree struct {
	*jobTree
	parent format.Ino
}

func (r *renamedTree) ParentOf(format.Ino) format.Ino         { return r.parent }
func (*renamedTree) InvalInode(format.Ino, int64, int64) bool { return true }

// A lookup that the daemon's own rename has made fail must wait for a round. The kernel repeats the
// call only once, and its path may have a second directory that has moved.
func TestCallBesideOwnRenameWaits(t *testing.T) {
	const thread = 7
	for renames, lookups := range map[bool]int64{false: 0, true: 1} {
		synctest.Test(t, func(t *testing.T) {
			r := &renamedTree{newJobTree(0), oldParent}
			n := &r.names
			n.conn = r
			n.Move(n.Begin(newParent), "moved", movedDir, thread)
			if renames {
				n.MovesName(movedDir, newParent)
			}
			r.parent = newParent
			n.AwaitMoves(newParent, thread)
			if got := r.lookups.Load(); got != lookups {
				t.Errorf("with the daemon's rename %v, the call has waited for %d lookups", renames, got)
			}
		})
	}
}
