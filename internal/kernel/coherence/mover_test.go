// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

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
