// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
	"scoutfs/archive/objects"
)

// coldBucket is what class=DEEP_ARCHIVE&verify=upload makes of a destination.
var coldBucket = simtest.Condition{Cold: time.Minute, Traits: traits.Traits{TrustsUploads: true, WarmIndexes: true}}

func isOfColdObject(c simtest.Call, op string) bool {
	return c.Op == op && c.Store == store2 && strings.HasPrefix(c.Name, destination.ObjectsPrefix)
}

// runWithoutFetch runs commands that must succeed without a read of an object of copy2.
func (h *host) runWithoutFetch(commands ...command) {
	h.t.Helper()
	for i, c := range commands {
		p := h.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if isOfColdObject(c, "store.Open") {
				h.t.Errorf("command %d reads %s", i+1, c.Name)
			}
			return do()
		})
		if err := failureOf(runIn(p, c)); err != nil {
			h.t.Fatalf("command %d: %v", i+1, err)
		}
	}
}

func TestColdDestination(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(coldBucket)
		w.writeText("dir/old", "old")
		w.runWithoutFetch(runNow, task("dump"))
		w.writeText("dir/new", "new")
		w.Rename("dir", "moved")
		w.runWithoutFetch(runNow, task("verify"), release("."))
		w.expectState(Released, "moved/old", "moved/new")

		restored := w.restore(false, store2)
		restored.expectNames("moved", "new old")
		restored.startAgent()
		restored.expectTexts("moved/old", "old", "moved/new", "new")
	})
}

// TestUndeleteFromOldColdObject: no dump has seen the file, and its object has a file that is left.
// The objects become cold before or after the guide is written.
func TestUndeleteFromOldColdObject(t *testing.T) {
	for _, atFirst := range []simtest.Condition{coldBucket, {Traits: coldBucket.Traits}} {
		simulate(t, func(t *testing.T, w *world) {
			w.store2.Set(atFirst)
			w.writeText("kept", "kept")
			w.writeText("gone", "gone")
			w.run(runNow)
			w.Remove("gone")
			w.run(task("dump"))
			w.store2.Set(coldBucket)
			for _, key := range w.store1.Keys(destination.ObjectsPrefix) {
				w.store1.Remove(key)
			}
			w.runWithoutFetch(undelete("gone"))
			w.startAgent()
			w.expectTexts("gone", "gone")
		})
	}
}

// The rule names the cold destination first, so it is also the first source for the other one.
func TestRepackFetchesOnlyOnRequest(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(coldBucket)
		w.setCopies(`{ to = "copy2" }, { to = "copy1" }`)
		w.keepDeletedFor("0")
		w.writeText("kept", "kept")
		gone := w.archiveAlone("gone", 100_000)
		w.run(release("."))
		w.Remove("gone")
		w.runWithoutFetch(task("repack"), task("repack"))
		if storeHolds(w.store1, gone) || !storeHolds(w.store2, gone) {
			t.Fatal("only the warm destination should be repacked")
		}
		fetch := func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "repack", TaskOptions{Fetch: true})
		}
		w.expectFailure(fetch, "must be fetched")
		time.Sleep(coldBucket.Cold)
		w.run(fetch, task("repack"))
		if storeHolds(w.store2, gone) {
			t.Error("the cold object stays")
		}
	})
}

// setCopies replaces the copies of the last rule.
func (h *host) setCopies(list string) {
	h.t.Helper()
	old := regexp.MustCompile(`\ncopies = .*`).FindAllString(string(h.Read(simtest.PolicyFile)), -1)
	h.EditPolicy(old[len(old)-1], "\ncopies = ["+list+"]")
}

func TestVerifyMissesColdObject(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(coldBucket)
		w.archiveAlone("a", 100)
		w.store2.Remove(w.store2.Keys(destination.ObjectsPrefix)[0])
		w.expectFailure(task("verify"), "")
		w.expectState(Damaged, "a")

		w.run(runNow, task("repack"))
		if keys := w.store2.Keys(destination.IndexesPrefix); len(keys) != 1 {
			t.Errorf("the warm indexes are %v", keys)
		}
	})
}

// TestDamagedWarmIndex: the index in the object takes the place of a warm one.
func TestDamagedWarmIndex(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(coldBucket)
		w.archiveAlone("a", 100)
		key := w.store2.Keys(destination.IndexesPrefix)[0]
		w.store2.SetBytes(key, w.store2.Bytes(key)[1:])
		if failureOf(w.emptyVolume("early").tryRestore(false, store2)) == nil {
			t.Error("the restore has succeeded without an index")
		}
		time.Sleep(coldBucket.Cold)
		w.restore(false, store2).Stat("a")
	})
}

// TestColdUploadInterrupted: no object is left without its warm index, and none is fetched.
func TestColdUploadInterrupted(t *testing.T) {
	for _, prefix := range []string{destination.IndexesPrefix, destination.ObjectsPrefix} {
		for _, isKilled := range []bool{false, true} {
			simulate(t, func(t *testing.T, w *world) {
				w.store2.Set(coldBucket)
				w.writeText("a", "a")
				var isHit atomic.Bool
				p := w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					err := do()
					if c.Op != "store.Put" || c.Store != store2 || !strings.HasPrefix(c.Name, prefix) {
						return err
					}
					isHit.Store(true)
					if isKilled {
						p.Kill()
					}
					return syscall.EIO
				})
				if failureOf(runIn(p, runNow)) == nil || !isHit.Load() {
					t.Fatal("the fault was not reached")
				}
				time.Sleep(simLease)
				w.runWithoutFetch(runNow)
				w.expectState(Releasable, "a")
				w.restore(false, store2).Stat("a")
			})
		}
	}
}

func TestLifecycleRuleIsNamed(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("a", "a")
		for _, prefix := range []string{objects.Marker, destination.OwnersPrefix} {
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "store.Open" && c.Store == store2 && strings.HasPrefix(c.Name, prefix) {
					return objects.ErrCold
				}
				return do()
			})
			err := failureOf(runIn(p, runNow))
			if err == nil || !strings.Contains(err.Error(), "lifecycle rule") {
				t.Errorf("%s is cold: %v", prefix, err)
			}
		}
	})
}

// TestRateLimits: the transfers of a destination share its rate, and no other destination is
// slower.
func TestRateLimits(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy("[objects]", "[limits]\ncopy1 = { write = \"4K\", read = \"1K\" }\n[objects]",
			`size = "256M"`, `size = "100K"`)
		w.Write("a", contents("a", 200<<10))
		w.Write("b", contents("b", 200<<10))
		var written [2]atomic.Int64 // seconds from the start to the last object
		p, start := w.Process(), time.Now()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Put" && strings.HasPrefix(c.Name, destination.ObjectsPrefix) {
				written[slices.Index([]string{store1, store2}, c.Store)].Store(int64(time.Since(start).Seconds()))
			}
			return do()
		})
		if err := failureOf(runIn(p, runNow)); err != nil {
			t.Fatal(err)
		}
		limited, free, all := written[0].Load(), written[1].Load(), time.Since(start).Seconds()
		if limited < 100 || limited > 120 || free > 10 || all < 500 || all > 560 {
			t.Errorf("the writes took %d s and %d s, and with the reads %.0f s", limited, free, all)
		}
		w.expectState(Releasable, "a", "b")
	})
}

func TestInitWritesTrustIntoThePolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := bareWorld(t)
		given := []string{"s3://a/p?class=GLACIER", "s3://b/p?class=GLACIER&verify=read", "s3://c/p?class=GLACIER_IR"}
		for range 2 { // an init can be repeated
			if err := w.initStorage(nil, Storage{}, given...); err != nil {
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
	cold := simtest.Condition{Cold: time.Minute}
	for _, later := range []simtest.Condition{cold, {}} {
		simulate(t, func(t *testing.T, w *world) {
			w.store2.Set(cold)
			w.writeText("dir/old", "data")
			w.run(runOnce, task("dump"), runNow)
			w.expectState(Pending, "dir/old")
			w.store2.Set(later)
			w.Rename("dir/old", "dir/new")
			w.run(runNow)
			w.store2.Set(simtest.Condition{})
			h := w.restore(false, store2)
			h.expectNames("dir", "new")
			h.expectTexts("dir/new", "data")
		})
	}
}
