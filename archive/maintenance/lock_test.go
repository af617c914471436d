// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/objects"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// TestLocksFollowDumps: all that a restore needs stays locked, and the rest is deleted in the end.
func TestLocksFollowDumps(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(LockedBucket)
		w.KeepDeletedFor("0")
		live, gone := w.ArchiveAlone("live", 100), w.ArchiveAlone("gone", 100)
		w.Run(Task("dump"))
		w.Remove("gone")
		for range 5 {
			w.Run(Task("repack"))
			time.Sleep(LockTime * 3 / 4)
		}
		if StoreHolds(w.Store2, gone) || DumpCount(w.Store2) != 3 {
			t.Errorf("%d dumps are left, or the deleted file", DumpCount(w.Store2))
		}
		w.Store2.RemoveUnlocked()
		restored := w.Restore(false, Store2)
		restored.StartAgent()
		restored.ExpectData("live", live)
	})
}

// TestLocksFollowKeepDeleted: an old dump that is kept keeps its locks too.
func TestLocksFollowKeepDeleted(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(LockedBucket)
		gone := w.ArchiveAlone("gone", 100)
		w.Run(Task("dump"))
		w.Remove("gone")
		for range 3 {
			w.Run(Task("repack"))
			time.Sleep(LockTime * 3 / 4)
		}
		w.Store2.RemoveUnlocked()
		if !StoreHolds(w.Store2, gone) || DumpCount(w.Store2) != 4 {
			t.Errorf("%d dumps are left, or the deleted file is not", DumpCount(w.Store2))
		}
	})
}

// TestLockedDumpKeepsObjects: after the address has lost its lock, no dump outlives its objects.
func TestLockedDumpKeepsObjects(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		gone := w.ArchiveAlone("gone", 100)
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Retain" {
				return syscall.EACCES
			}
			return do()
		})
		w.Store2.Set(LockedBucket)
		if FailureOf(RunIn(p, Task("dump"))) == nil {
			t.Error("the dump does not report that it has extended no lock")
		}
		w.Store2.Set(simtest.Condition{})
		w.Remove("gone")
		w.Run(Task("repack"))
		if !StoreHolds(w.Store2, gone) {
			t.Error("the object of a locked dump is deleted")
		}
		time.Sleep(2 * LockTime)
		w.Run(Task("repack"))
		if StoreHolds(w.Store2, gone) {
			t.Error("the object has outlived the lock")
		}
	})
}

// extensions runs a task in a new process, and returns for how many objects it asks for a lock.
func extensions(w *World, name string, outcome error) int {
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
	if err := FailureOf(RunIn(p, Task(name))); (err == nil) != (outcome == nil) {
		w.T.Errorf("%s: %v, want %v", name, err, outcome)
	}
	return int(n.Load())
}

// TestLocksCostWhatHasChanged: no process remembers objects, and yet each is extended only once in
// a period.
func TestLocksCostWhatHasChanged(t *testing.T) {
	testenv.Slow(t)
	for _, count := range []int{3, 12} {
		Simulate(t, func(t *testing.T, w *World) {
			expect := func(when, task string, want int) {
				if got := extensions(w, task, nil); got != want {
					t.Errorf("%d objects, %s: %d extensions, want %d", count, when, got, want)
				}
			}
			w.Store2.Set(simtest.Condition{Traits: objects.Traits{Lock: time.Hour}})
			for i := range count {
				w.ArchiveAlone(fmt.Sprint(i), 100)
			}
			w.Run(Task("dump"))
			expect("without a change", "dump", 0)
			w.ArchiveAlone("new", 100)
			expect("after a new object", "dump", 1)
			w.Remove("new")
			time.Sleep(time.Hour / 4)
			extensions(w, "dump", simtest.ErrKilled)
			extensions(w, "dump", syscall.EACCES)
			expect("in the next period", "dump", count)
			expect("for the deleted file", "repack", 1)
			expect("in a second repack", "repack", 0)
			w.Run(Undelete("new"))
			expect("after an undelete", "dump", 1)
		})
	}
}
