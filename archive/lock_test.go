// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
)

const lockTime = 4 * time.Minute

var lockedBucket = simtest.Condition{Traits: traits.Traits{Lock: lockTime}}

// TestLocksFollowDumps: all that a restore needs stays locked, and the rest is deleted in the end.
func TestLocksFollowDumps(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(lockedBucket)
		w.keepDeletedFor("0")
		live, gone := w.archiveAlone("live", 100), w.archiveAlone("gone", 100)
		w.run(task("dump"))
		w.Remove("gone")
		for range 5 {
			w.run(task("repack"))
			time.Sleep(lockTime * 3 / 4)
		}
		if storeHolds(w.store2, gone) || dumpCount(w.store2) != 3 {
			t.Errorf("%d dumps are left, or the deleted file", dumpCount(w.store2))
		}
		w.store2.RemoveUnlocked()
		restored := w.restore(false, store2)
		restored.startAgent()
		restored.expectData("live", live)
	})
}

// TestLocksFollowKeepDeleted: an old dump that is kept keeps its locks too.
func TestLocksFollowKeepDeleted(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(lockedBucket)
		gone := w.archiveAlone("gone", 100)
		w.run(task("dump"))
		w.Remove("gone")
		for range 3 {
			w.run(task("repack"))
			time.Sleep(lockTime * 3 / 4)
		}
		w.store2.RemoveUnlocked()
		if !storeHolds(w.store2, gone) || dumpCount(w.store2) != 4 {
			t.Errorf("%d dumps are left, or the deleted file is not", dumpCount(w.store2))
		}
	})
}

// TestLockedDumpKeepsObjects: after the address has lost its lock, no dump outlives its objects.
func TestLockedDumpKeepsObjects(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("0")
		gone := w.archiveAlone("gone", 100)
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Retain" {
				return syscall.EACCES
			}
			return do()
		})
		w.store2.Set(lockedBucket)
		if failureOf(runIn(p, task("dump"))) == nil {
			t.Error("the dump does not report that it has extended no lock")
		}
		w.store2.Set(simtest.Condition{})
		w.Remove("gone")
		w.run(task("repack"))
		if !storeHolds(w.store2, gone) {
			t.Error("the object of a locked dump is deleted")
		}
		time.Sleep(2 * lockTime)
		w.run(task("repack"))
		if storeHolds(w.store2, gone) {
			t.Error("the object has outlived the lock")
		}
	})
}

// extensions runs a task in a new process, and returns for how many objects it asks for a lock.
func (w *world) extensions(name string, outcome error) int {
	var n atomic.Int64
	p := w.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op != "store.Retain" || !strings.HasPrefix(c.Name, "objects/") {
			return do()
		}
		n.Add(1)
		if outcome == simtest.ErrKilled {
			p.Kill()
		}
		if outcome != nil {
			return outcome
		}
		return do()
	})
	if err := failureOf(runIn(p, task(name))); (err == nil) != (outcome == nil) {
		w.t.Errorf("%s: %v, want %v", name, err, outcome)
	}
	return int(n.Load())
}

// TestLocksCostWhatHasChanged: no process remembers objects, and yet each is extended only once in
// a period.
func TestLocksCostWhatHasChanged(t *testing.T) {
	for _, objects := range []int{3, 12} {
		simulate(t, func(t *testing.T, w *world) {
			expect := func(when, task string, want int) {
				if got := w.extensions(task, nil); got != want {
					t.Errorf("%d objects, %s: %d extensions, want %d", objects, when, got, want)
				}
			}
			w.store2.Set(simtest.Condition{Traits: traits.Traits{Lock: time.Hour}})
			for i := range objects {
				w.archiveAlone(fmt.Sprint(i), 100)
			}
			w.run(task("dump"))
			expect("without a change", "dump", 0)
			w.archiveAlone("new", 100)
			expect("after a new object", "dump", 1)
			w.Remove("new")
			time.Sleep(time.Hour / 4)
			w.extensions("dump", simtest.ErrKilled)
			w.extensions("dump", syscall.EACCES)
			expect("in the next period", "dump", objects)
			expect("for the deleted file", "repack", 1)
			expect("in a second repack", "repack", 0)
			w.run(undelete("new"))
			expect("after an undelete", "dump", 1)
		})
	}
}
