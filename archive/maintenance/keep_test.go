// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

const evidence = "the first draft of the trial"

// keepers are the two ways to keep the old versions of the tree "case", and to end that.
var keepers = map[string]struct{ begin, end func(*World) }{
	"hold": {
		func(w *World) { w.Run(HoldTree("case", NoTime)) },
		func(w *World) { w.Run(LiftHold("case")) },
	},
	"rule": {
		func(w *World) { addKeepRule(w, "case", "forever") },
		func(w *World) { w.EditPolicy(`keep_deleted = "forever"`+"\ncopies", "copies") },
	},
}

func addKeepRule(w *World, path, keep string) {
	const copies = `copies = [{ to = "copy1" }, { to = "copy2" }]`
	w.AddRule(fmt.Sprintf("path = %q\nkeep_deleted = %q\n%s", path, keep, copies))
}

// archiveAt copies the evidence into an object of its own, and returns a time when the file had it.
func archiveAt(w *World, name string) time.Time {
	w.WriteText(name, evidence)
	w.Run(BackUpOnly)
	return w.Moment()
}

// histories end with the evidence as an old version in "case". They return its path at a time.
var histories = map[string]func(*World) (string, time.Time){
	"overwritten": func(w *World) (string, time.Time) {
		at := archiveAt(w, "case/f")
		w.WriteText("case/f", "final")
		return "case/f", at
	},
	"deleted with its directory": func(w *World) (string, time.Time) {
		at := archiveAt(w, "case/sub/f")
		w.Run(DumpLater)
		w.Remove("case/sub")
		return "case/sub/f", at
	},
	"moved in and deleted": func(w *World) (string, time.Time) {
		archiveAt(w, "inbox/f")
		w.Run(DumpLater)
		w.Mkdir("case")
		w.Rename("inbox/f", "case/f")
		w.WriteText("case/beside", "keeps the object of the rename in use")
		w.Run(BackUpOnly)
		at := w.Moment()
		w.Remove("case/f")
		return "case/f", at
	},
	"its directory moved in": func(w *World) (string, time.Time) {
		archiveAt(w, "inbox/run/f")
		w.Mkdir("case")
		w.Rename("inbox/run", "case/run")
		w.Run(BackUpOnly, DumpLater)
		at := w.Moment()
		w.Remove("case/run")
		return "case/run/f", at
	},
	"the top was renamed": func(w *World) (string, time.Time) {
		at := archiveAt(w, "old/sub/f")
		w.Run(DumpLater)
		w.Remove("old/sub")
		w.Rename("old", "case")
		return "old/sub/f", at
	},
}

func holdsText(w *World, text string) bool {
	return StoreHolds(w.Store1, []byte(text)) && StoreHolds(w.Store2, []byte(text))
}

func TestOldVersionsAreKept(t *testing.T) {
	for how, keeper := range keepers {
		for name, history := range NamedCases(histories) {
			t.Run(how+"/"+name, func(t *testing.T) {
				Simulate(t, func(t *testing.T, w *World) {
					archiveRecord(w)
					path, at := history(w)
					w.Remove("record")
					w.Run(RunNow, DumpLater)
					keeper.begin(w)
					for range 2 {
						time.Sleep(time.Minute)
						p := w.DryRun(func(ctx context.Context, d *DryRun) (Preview, error) {
							return d.Repack(ctx, TaskOptions{Purge: true})
						})
						r, err := w.Attempt(purge)
						if err != nil || !strings.Contains(r.Error, "keeps it") || r.Objects != p.Objects {
							t.Errorf("the purge gives %+v, %v, and its dry run %+v", r, err, p)
						}
					}
					expectErased(w)
					if !holdsText(w, evidence) {
						t.Fatal("the purge has erased the evidence")
					}
					w.Run(UndeleteAt(path, at, "back"), Stage("back"))
					w.ExpectTexts("back/f", evidence)
					w.Remove("back")
					keeper.end(w)
					time.Sleep(time.Minute)
					w.Run(RunNow, purge)
					if StoreHolds(w.Store1, []byte(evidence)) || DumpCount(w.Store1) != 1 {
						t.Errorf("the evidence or %d dumps outlast their reason", DumpCount(w.Store1))
					}
				})
			})
		}
	}
}

// The present files of a tree keep no object, and a purge moves no file for data that must stay.
func TestPurgeBesideKeptTree(t *testing.T) {
	for how, keeper := range keepers {
		t.Run(how, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.WriteText("case/sub/present", "shares the object of the record")
				archiveRecord(w)
				w.WriteText("case/f", evidence)
				neighbour := w.ArchiveAlone("case/neighbour", 100_000)
				w.Remove("case/f")
				w.Remove("record")
				at := w.Moment()
				keeper.begin(w)
				w.ExpectFailure(purge, "keeps it")
				expectErased(w)
				copies := 0
				for _, key := range w.Store1.Keys(destination.ObjectsPrefix) {
					copies += bytes.Count(w.Store1.Bytes(key), neighbour)
				}
				if copies != 1 || !holdsText(w, evidence) {
					t.Errorf("the neighbour has %d copies, or the evidence is gone", copies)
				}
				w.Run(Release("case"), Stage("case"), UndeleteAt("case/f", at, "back"), Stage("back"))
				w.ExpectTexts("case/sub/present", "shares the object of the record", "back/f", evidence)
			})
		})
	}
}

func TestOldVersionsAreKeptAfterRestore(t *testing.T) {
	testenv.Slow(t)
	for how, keeper := range keepers {
		t.Run(how, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.KeepDeletedFor("0")
				w.WriteText("beside", "a restore needs a file")
				w.Run(RunNow)
				path, at := histories["deleted with its directory"](w)
				keeper.begin(w)
				w.Run(RunNow, DumpLater)
				w.Node = w.Restore(true, Store1, Store2)
				time.Sleep(time.Minute)
				w.Run(Task("repack"), Task("repack"))
				if !holdsText(w, evidence) {
					t.Fatal("a repack has erased the evidence")
				}
				h := w.EmptyVolume("rehearsal")
				if err := FailureOf(h.RestoreAt(at, false)); err != nil {
					t.Fatal(err)
				}
				h.Run(Stage(path))
				h.ExpectTexts(path, evidence)
			})
		})
	}
}

// Each group's files go after their own time, although they were written together.
func TestKeepDeletedByRule(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("3min")
		addKeepRule(w, "short", "1min")
		addKeepRule(w, "long", "6min")
		minutes := map[string]int{"short": 1, "usual": 3, "long": 6}
		for dir := range minutes {
			w.WriteText(dir+"/f", "the data of "+dir)
		}
		w.Run(RunNow, DumpLater)
		at := w.Moment()
		for dir := range minutes {
			w.Remove(dir + "/f")
		}
		for minute := range 8 {
			w.RepackAsForeseen(TaskOptions{})
			for dir, keep := range minutes {
				if has := holdsText(w, "the data of "+dir); has != (minute < keep) {
					t.Errorf("in minute %d the destinations have the file in %s: %v", minute, dir, has)
				}
			}
			if minute == 5 {
				w.BrowseIn(w.Process(), false, Store1).ExpectText(at, "long/f", "the data of long")
				var list []*Version
				w.ExpectFailure(Versions("usual/f", &list), "has no contents")
			}
			time.Sleep(time.Minute + time.Second)
		}
		w.ExpectFaults("archive_no_agent")
	})
}

func TestHoldStopsRunningRepack(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.ArchiveAlone("first", 1000)
		time.Sleep(time.Second)
		archiveAt(w, "case/f")
		w.Remove("first")
		w.Remove("case/f")
		var hasBegun atomic.Bool
		held, p := make(chan struct{}), w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op != "store.Delete" || !strings.HasPrefix(c.Name, destination.ObjectsPrefix) {
				return do()
			}
			if !hasBegun.Swap(true) {
				w.Run(HoldTree("case", NoTime))
				close(held)
			}
			<-held // the other destination must not get ahead of the hold
			return do()
		})
		err := FailureOf(RunIn(p, Task("repack")))
		if err == nil || !strings.Contains(err.Error(), "a hold was placed") {
			t.Errorf("the repack gives %v", err)
		}
		w.Run(Task("repack"))
		if !holdsText(w, evidence) {
			t.Error("a repack has erased the evidence")
		}
	})
}

func TestFullDestinationKeepsHeldVersions(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		archiveAt(w, "case/f")
		other := w.ArchiveAlone("other", 100_000)
		w.Run(DumpLater)
		w.Remove("case/f")
		w.Remove("other")
		w.Run(HoldTree("case", NoTime), BackUpOnly)
		FillUp(w.Store1, 0)
		w.Run(Task("repack"))
		if !holdsText(w, evidence) || StoreHolds(w.Store1, other) {
			t.Error("the repack has erased the evidence, or has made no room")
		}
	})
}
