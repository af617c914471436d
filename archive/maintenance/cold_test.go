// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestColdDestination(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(ColdBucket)
		w.WriteText("dir/old", "old")
		w.RunWithoutFetch(RunNow, Task("dump"))
		w.WriteText("dir/new", "new")
		w.Rename("dir", "moved")
		w.RunWithoutFetch(RunNow, Task("verify"), Release("."))
		w.ExpectState(Released, "moved/old", "moved/new")

		restored := w.Restore(false, Store2)
		restored.ExpectNames("moved", "new old")
		restored.StartAgent()
		restored.ExpectTexts("moved/old", "old", "moved/new", "new")
	})
}

// TestUndeleteFromOldColdObject: no dump has seen the file, and its object has a file that is left.
// The objects become cold before or after the guide is written.
func TestUndeleteFromOldColdObject(t *testing.T) {
	testenv.Slow(t)
	for _, atFirst := range []simtest.Condition{ColdBucket, {Traits: ColdBucket.Traits}} {
		Simulate(t, func(t *testing.T, w *World) {
			w.Store2.Set(atFirst)
			w.WriteText("kept", "kept")
			w.WriteText("gone", "gone")
			w.Run(RunNow)
			w.Remove("gone")
			w.Run(Task("dump"))
			w.Store2.Set(ColdBucket)
			for _, key := range w.Store1.Keys(destination.ObjectsPrefix) {
				w.Store1.Remove(key)
			}
			w.RunWithoutFetch(Undelete("gone"))
			w.StartAgent()
			w.ExpectTexts("gone", "gone")
		})
	}
}

// The rule names the cold destination first, so it is also the first source for the other one.
func TestRepackFetchesOnlyOnRequest(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(ColdBucket)
		w.SetCopies(`{ to = "copy2" }, { to = "copy1" }`)
		w.KeepDeletedFor("0")
		w.WriteText("kept", "kept")
		gone := w.ArchiveAlone("gone", 100_000)
		w.Run(Release("."))
		w.Remove("gone")
		w.RunWithoutFetch(Task("repack"), Task("repack"))
		if StoreHolds(w.Store1, gone) || !StoreHolds(w.Store2, gone) {
			t.Fatal("only the warm destination should be repacked")
		}
		fetch := func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "repack", TaskOptions{Fetch: true})
		}
		w.ExpectFailure(fetch, "must be fetched")
		time.Sleep(ColdBucket.Cold)
		w.Run(fetch, Task("repack"))
		if StoreHolds(w.Store2, gone) {
			t.Error("the cold object stays")
		}
	})
}

func TestVerifyMissesColdObject(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(ColdBucket)
		w.ArchiveAlone("a", 100)
		w.Store2.Remove(w.Store2.Keys(destination.ObjectsPrefix)[0])
		w.ExpectFailure(Task("verify"), "")
		w.ExpectState(Damaged, "a")

		w.Run(RunNow, Task("repack"))
		if keys := w.Store2.Keys(destination.IndexesPrefix); len(keys) != 1 {
			t.Errorf("the warm indexes are %v", keys)
		}
	})
}

// TestDamagedWarmIndex: the index in the object takes the place of a warm one.
func TestDamagedWarmIndex(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(ColdBucket)
		w.ArchiveAlone("a", 100)
		key := w.Store2.Keys(destination.IndexesPrefix)[0]
		w.Store2.SetBytes(key, w.Store2.Bytes(key)[1:])
		if FailureOf(w.EmptyVolume("early").TryRestore(false, Store2)) == nil {
			t.Error("the restore has succeeded without an index")
		}
		time.Sleep(ColdBucket.Cold)
		w.Restore(false, Store2).Stat("a")
	})
}

// TestColdUploadInterrupted: no object is left without its warm index, and none is fetched.
func TestColdUploadInterrupted(t *testing.T) {
	testenv.Slow(t)
	for _, prefix := range []string{destination.IndexesPrefix, destination.ObjectsPrefix} {
		for _, isKilled := range []bool{false, true} {
			Simulate(t, func(t *testing.T, w *World) {
				w.Store2.Set(ColdBucket)
				w.WriteText("a", "a")
				var isHit atomic.Bool
				p := w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					err := do()
					if c.Op != "store.Put" || c.Store != Store2 || !strings.HasPrefix(c.Name, prefix) {
						return err
					}
					isHit.Store(true)
					if isKilled {
						p.Kill()
					}
					return syscall.EIO
				})
				if FailureOf(RunIn(p, RunNow)) == nil || !isHit.Load() {
					t.Fatal("the fault was not reached")
				}
				time.Sleep(SimLease)
				w.RunWithoutFetch(RunNow)
				w.ExpectState(Releasable, "a")
				w.Restore(false, Store2).Stat("a")
			})
		}
	}
}

func TestLifecycleRuleIsNamed(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("a", "a")
		for _, prefix := range []string{objects.Marker, destination.OwnersPrefix} {
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "store.Open" && c.Store == Store2 && strings.HasPrefix(c.Name, prefix) {
					return objects.ErrCold
				}
				return do()
			})
			err := FailureOf(RunIn(p, RunNow))
			if err == nil || !strings.Contains(err.Error(), "lifecycle rule") {
				t.Errorf("%s is cold: %v", prefix, err)
			}
		}
	})
}

// TestRateLimits: the transfers of a destination share its rate, and no other destination is
// slower.
func TestRateLimits(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("[objects]", "[limits]\ncopy1 = { write = \"4K\", read = \"1K\" }\n[objects]",
			`size = "256M"`, `size = "100K"`)
		w.Write("a", Contents("a", 200<<10))
		w.Write("b", Contents("b", 200<<10))
		var written [2]atomic.Int64 // seconds from the start to the last object
		p, start := w.Process(), time.Now()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Put" && strings.HasPrefix(c.Name, destination.ObjectsPrefix) {
				written[slices.Index([]string{Store1, Store2}, c.Store)].Store(int64(time.Since(start).Seconds()))
			}
			return do()
		})
		if err := FailureOf(RunIn(p, RunNow)); err != nil {
			t.Fatal(err)
		}
		limited, free, all := written[0].Load(), written[1].Load(), time.Since(start).Seconds()
		if limited < 100 || limited > 120 || free > 10 || all < 500 || all > 560 {
			t.Errorf("the writes took %d s and %d s, and with the reads %.0f s", limited, free, all)
		}
		w.ExpectState(Releasable, "a", "b")
	})
}

func TestInitWritesTrustIntoThePolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := BareWorld(t)
		given := []string{"s3://a/p?class=GLACIER", "s3://b/p?class=GLACIER&verify=read", "s3://c/p?class=GLACIER_IR"}
		for range 2 { // an init can be repeated
			if err := w.InitStorage(nil, Storage{}, given...); err != nil {
				t.Fatal(err)
			}
		}
		text := string(w.Read(simtest.PolicyFile))
		for _, want := range []string{given[0] + "&verify=upload", given[1], given[2]} {
			if !strings.Contains(text, `"`+want+`"`) {
				t.Errorf("the policy lacks %s:\n%s", want, text)
			}
		}
	})
}

// A copy in a cold object stays unverified until the store has fetched it. A backup must keep the
// file's new name both before that and when it can verify the copy at last.
func TestBackupKeepsNameOfUnverifiedCopy(t *testing.T) {
	testenv.Slow(t)
	cold := simtest.Condition{Cold: time.Minute}
	for _, later := range []simtest.Condition{cold, {}} {
		Simulate(t, func(t *testing.T, w *World) {
			w.Store2.Set(cold)
			w.WriteText("dir/old", "data")
			w.Run(RunOnce, Task("dump"), RunNow)
			w.ExpectState(Pending, "dir/old")
			w.Store2.Set(later)
			w.Rename("dir/old", "dir/new")
			w.Run(RunNow)
			w.Store2.Set(simtest.Condition{})
			h := w.Restore(false, Store2)
			h.ExpectNames("dir", "new")
			h.ExpectTexts("dir/new", "data")
		})
	}
}
