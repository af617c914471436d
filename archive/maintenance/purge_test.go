// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func purge(ctx context.Context, a *Archive) (Report, error) {
	return a.Task(ctx, "repack", TaskOptions{Purge: true})
}

const recordToErase = "record 4711 must be erased"

// archiveRecord puts a small file beside a large one, and returns the key of their object.
func archiveRecord(w *World) string {
	w.KeepDeletedFor("0")
	w.WriteText("record", recordToErase)
	w.ArchiveAlone("kept", 100_000)
	time.Sleep(time.Second)
	return w.Store1.Keys(destination.ObjectsPrefix)[0]
}

func expectErased(w *World) {
	w.T.Helper()
	if StoreHolds(w.Store1, []byte(recordToErase)) || StoreHolds(w.Store2, []byte(recordToErase)) {
		w.T.Error("a destination still has the record")
	}
}

func expectKept(w *World) {
	w.T.Helper()
	h := w.Restore(false, Store1)
	h.Run(Stage("kept"))
	h.ExpectData("kept", Contents("kept", 100_000))
}

func TestPurge(t *testing.T) {
	for name, lose := range NamedCases(map[string]func(*World){
		"deleted":     func(w *World) { w.Remove("record") },
		"overwritten": func(w *World) { w.WriteText("record", "other"); w.Run(RunNow) },
		"emptied":     func(w *World) { w.Truncate("record", 0); w.Run(RunNow) },
		"beside a shared copy": func(w *World) {
			w.Run(UndeleteAt("kept", w.Moment(), "twin"))
			w.Remove("record")
		},
		"after a restore": func(w *World) {
			w.Run(DumpLater)
			w.Node = w.Restore(true, Store1, Store2)
			w.Remove("record")
		},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				archiveRecord(w)
				w.ArchiveAlone("apart", 1000)
				w.Run(Release("kept"))
				lose(w)
				w.Run(Task("repack"), Task("repack"))
				if !StoreHolds(w.Store1, []byte(recordToErase)) {
					t.Fatal("an ordinary repack rewrites an object that is nearly full")
				}
				if p := w.RepackAsForeseen(TaskOptions{Purge: true}); p.Objects != 2 || p.Failed != 0 {
					t.Errorf("the purge gives %+v, want one object in each destination", p)
				}
				expectErased(w)
				expectKept(w)
				w.ExpectPreview(w.RepackAsForeseen(TaskOptions{Purge: true}), 0, 0, 0, 0)
			})
		})
	}
}

func TestPurgeNamesWhatStays(t *testing.T) {
	deleteIn := func(c simtest.Condition) func(*World) {
		return func(w *World) {
			w.Store1.Set(c)
			w.Remove("record")
		}
	}
	for why, prepare := range NamedCases(map[string]func(*World){
		"keep_deleted keeps it": func(w *World) {
			w.EditPolicy("\nkeep_deleted = \"0\"", "\nkeep_deleted = \"1d\"")
			w.Remove("record")
		},
		"has a lock":    deleteIn(simtest.Condition{Traits: objects.Traits{Lock: 72 * time.Hour}}),
		"it is cold":    deleteIn(simtest.Condition{Cold: time.Hour}),
		"read-back":     deleteIn(simtest.Condition{Traits: objects.Traits{VerifiesLater: true}}),
		"no newer copy": func(w *World) { w.WriteText("record", "other") },
		"a restore needs it": func(w *World) {
			w.WriteText("new", "other")
			w.Rename("new", "record")
		},
	}) {
		t.Run(why, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				key := archiveRecord(w)
				prepare(w)
				p := w.Process()
				r, err := RunIn(p, purge)
				_, line, _ := strings.Cut(p.Log(), "object="+key)
				line, _, _ = strings.Cut(line, "\n")
				if err != nil || r.Failed == 0 || !strings.Contains(line, why) || w.Store1.Bytes(key) == nil {
					t.Errorf("the purge gives %+v, %v, and says of the object: %s", r, err, line)
				}
				w.ExpectFaults("archive_no_agent")
			})
		})
	}
}

// A purge is killed after each of its writes and deletions in turn, or that call fails.
func TestInterruptedPurge(t *testing.T) {
	for _, kills := range []bool{true, false} {
		for nr, isReached := 1, true; isReached; nr += testenv.Size(1, 12) {
			isReached = false
			Simulate(t, func(t *testing.T, w *World) {
				archiveRecord(w)
				w.Run(Release("kept"))
				w.Remove("record")
				var calls atomic.Int64
				p := w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					isChange := c.Store == Store1 && (c.Op == "store.Put" || c.Op == "store.Delete")
					if !isChange || calls.Add(1) != int64(nr) {
						return do()
					}
					if !kills {
						return syscall.ECONNRESET
					}
					defer p.Kill()
					return do()
				})
				if FailureOf(RunIn(p, purge)) == nil {
					expectErased(w)
				}
				expectKept(w)
				time.Sleep(time.Second)
				w.Run(RunNow, purge, Stage("kept"))
				expectErased(w)
				w.ExpectData("kept", Contents("kept", 100_000))
				isReached = calls.Load() >= int64(nr)
			})
		}
	}
}

func TestStatusCountsDestinations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := NewSealedWorld(t, Compressed, Encrypted)
		w.KeepDeletedFor("0")
		w.EditPolicy(`# segment_size = "16G"`, `segment_size = "256K"`)
		if d := w.Status().Destinations; len(d) != 2 || !d[0].Counted.IsZero() {
			t.Errorf("before the first dump the status has %+v", d)
		}
		expect := func(needed int64) {
			t.Helper()
			for i, s := range []*simtest.Store{w.Store1, w.Store2} {
				stored := int64(0)
				for _, key := range append(s.Keys(destination.ObjectsPrefix), s.Keys(container.SegmentPrefix)...) {
					stored += int64(len(s.Bytes(key)))
				}
				d := w.Status().Destinations[i]
				hasAll := d.Bytes <= stored && d.Bytes >= stored-stored/100 // what encryption adds is left out
				isNear := d.NeededBytes >= needed && d.NeededBytes <= needed+needed/20
				if !hasAll || !isNear {
					t.Errorf("the status has %+v, want %d bytes of which %d are needed", d, stored, needed)
				}
			}
		}
		for i := range 4 {
			w.Write(fmt.Sprint(i), Contents(fmt.Sprint(i), 200_000))
		}
		w.ArchiveAlone("large", 1_000_000)
		w.Run(DumpLater)
		expect(1_800_000)
		w.Remove("0")
		w.Remove("large")
		for _, c := range []Command{DumpLater, Task("repack"), purge} {
			w.Run(c)
			expect(600_000)
		}
	})
}
