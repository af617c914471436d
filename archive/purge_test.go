// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
	"scoutfs/internal/test/testenv"
)

func purge(ctx context.Context, a *Archive) (Report, error) {
	return a.Task(ctx, "repack", TaskOptions{Purge: true})
}

const recordToErase = "record 4711 must be erased"

// archiveRecord puts a small file beside a large one, and returns the key of their object.
func (w *world) archiveRecord() string {
	w.keepDeletedFor("0")
	w.writeText("record", recordToErase)
	w.archiveAlone("kept", 100_000)
	time.Sleep(time.Second)
	return w.store1.Keys(destination.ObjectsPrefix)[0]
}

func (w *world) expectErased() {
	w.t.Helper()
	if storeHolds(w.store1, []byte(recordToErase)) || storeHolds(w.store2, []byte(recordToErase)) {
		w.t.Error("a destination still has the record")
	}
}

func (w *world) expectKept() {
	w.t.Helper()
	h := w.restore(false, store1)
	h.run(stage("kept"))
	h.expectData("kept", contents("kept", 100_000))
}

func TestPurge(t *testing.T) {
	for name, lose := range map[string]func(*world){
		"deleted":     func(w *world) { w.Remove("record") },
		"overwritten": func(w *world) { w.writeText("record", "other"); w.run(runNow) },
		"emptied":     func(w *world) { w.Truncate("record", 0); w.run(runNow) },
		"beside a shared copy": func(w *world) {
			w.run(undeleteAt("kept", w.moment(), "twin"))
			w.Remove("record")
		},
		"after a restore": func(w *world) {
			w.run(dumpLater)
			w.host = w.restore(true, store1, store2)
			w.Remove("record")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.archiveRecord()
				w.archiveAlone("apart", 1000)
				w.run(release("kept"))
				lose(w)
				w.run(task("repack"), task("repack"))
				if !storeHolds(w.store1, []byte(recordToErase)) {
					t.Fatal("an ordinary repack rewrites an object that is nearly full")
				}
				if p := w.repackAsForeseen(TaskOptions{Purge: true}); p.Objects != 2 || p.Failed != 0 {
					t.Errorf("the purge gives %+v, want one object in each destination", p)
				}
				w.expectErased()
				w.expectKept()
				w.expectPreview(w.repackAsForeseen(TaskOptions{Purge: true}), 0, 0, 0, 0)
			})
		})
	}
}

func TestPurgeNamesWhatStays(t *testing.T) {
	deleteIn := func(c simtest.Condition) func(*world) {
		return func(w *world) {
			w.store1.Set(c)
			w.Remove("record")
		}
	}
	for why, prepare := range map[string]func(*world){
		"keep_deleted keeps it": func(w *world) {
			w.EditPolicy("\nkeep_deleted = \"0\"", "\nkeep_deleted = \"1d\"")
			w.Remove("record")
		},
		"has a lock":    deleteIn(simtest.Condition{Traits: traits.Traits{Lock: 72 * time.Hour}}),
		"it is cold":    deleteIn(simtest.Condition{Cold: time.Hour}),
		"read-back":     deleteIn(simtest.Condition{Traits: traits.Traits{VerifiesLater: true}}),
		"no newer copy": func(w *world) { w.writeText("record", "other") },
		"a restore needs it": func(w *world) {
			w.writeText("new", "other")
			w.Rename("new", "record")
		},
	} {
		t.Run(why, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				key := w.archiveRecord()
				prepare(w)
				p := w.Process()
				r, err := runIn(p, purge)
				_, line, _ := strings.Cut(p.Log(), "object="+key)
				line, _, _ = strings.Cut(line, "\n")
				if err != nil || r.Failed == 0 || !strings.Contains(line, why) || w.store1.Bytes(key) == nil {
					t.Errorf("the purge gives %+v, %v, and says of the object: %s", r, err, line)
				}
				w.expectFaults("archive_no_agent")
			})
		})
	}
}

// A purge is killed after each of its writes and deletions in turn, or that call fails.
func TestInterruptedPurge(t *testing.T) {
	for _, kills := range []bool{true, false} {
		for nr, isReached := 1, true; isReached; nr += testenv.Size(1, 3) {
			isReached = false
			simulate(t, func(t *testing.T, w *world) {
				w.archiveRecord()
				w.run(release("kept"))
				w.Remove("record")
				var calls atomic.Int64
				p := w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					isChange := c.Store == store1 && (c.Op == "store.Put" || c.Op == "store.Delete")
					if !isChange || calls.Add(1) != int64(nr) {
						return do()
					}
					if !kills {
						return syscall.ECONNRESET
					}
					defer p.Kill()
					return do()
				})
				if failureOf(runIn(p, purge)) == nil {
					w.expectErased()
				}
				w.expectKept()
				time.Sleep(time.Second)
				w.run(runNow, purge, stage("kept"))
				w.expectErased()
				w.expectData("kept", contents("kept", 100_000))
				isReached = calls.Load() >= int64(nr)
			})
		}
	}
}

func TestStatusCountsDestinations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newSealedWorld(t, compressed, encrypted)
		w.keepDeletedFor("0")
		w.EditPolicy(`# segment_size = "16G"`, `segment_size = "256K"`)
		if d := w.status().Destinations; len(d) != 2 || !d[0].Counted.IsZero() {
			t.Errorf("before the first dump the status has %+v", d)
		}
		expect := func(needed int64) {
			t.Helper()
			for i, s := range []*simtest.Store{w.store1, w.store2} {
				stored := int64(0)
				for _, key := range append(s.Keys(destination.ObjectsPrefix), s.Keys(layout.SegmentPrefix)...) {
					stored += int64(len(s.Bytes(key)))
				}
				d := w.status().Destinations[i]
				hasAll := d.Bytes <= stored && d.Bytes >= stored-stored/100 // what encryption adds is left out
				isNear := d.NeededBytes >= needed && d.NeededBytes <= needed+needed/20
				if !hasAll || !isNear {
					t.Errorf("the status has %+v, want %d bytes of which %d are needed", d, stored, needed)
				}
			}
		}
		for i := range 4 {
			w.Write(fmt.Sprint(i), contents(fmt.Sprint(i), 200_000))
		}
		w.archiveAlone("large", 1_000_000)
		w.run(dumpLater)
		expect(1_800_000)
		w.Remove("0")
		w.Remove("large")
		for _, c := range []command{dumpLater, task("repack"), purge} {
			w.run(c)
			expect(600_000)
		}
	})
}
