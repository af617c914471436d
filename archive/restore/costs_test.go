// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"fmt"
	"slices"
	"strings"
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

func TestCostsDoNotGrowWithObjects(t *testing.T) {
	testenv.Slow(t)
	for _, objects := range []int{5, 25} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := NewSealedWorld(t, Compressed, Encrypted)
			w.EditPolicy("files = 50000", "files = 1")
			for i := range objects {
				w.WriteText(fmt.Sprint("f", i), "data")
			}
			w.Run(RunNow)
			if got, want := w.Cost(Task("repack")), (Cost{Requests: 29, Listings: 1, Summaries: 5}); got != want {
				t.Errorf("with %d objects a repack costs %+v, want %+v", objects, got, want)
			}
			w.Remove("f3")
			if got, want := w.Cost(Undelete("f3")), (Cost{Requests: 22, Listings: 0, Summaries: 0}); got != want {
				t.Errorf("with %d objects an undelete costs %+v, want %+v", objects, got, want)
			}
		})
	}
}

func TestCostsDoNotGrowWithDumps(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "data")
		w.Run(RunNow, DumpLater)
		at := w.Moment()
		for _, more := range []int{1, 6} {
			w.Run(slices.Repeat([]Command{DumpLater}, more)...)
			got := []Cost{w.Cost(Task("drill"))}
			for _, at := range []time.Time{{}, at} {
				p := w.EmptyVolume("restored").Process()
				n := CostOf(p)
				if err := FailureOf(RestoreIn(p.Ctx, p.Env, []string{Store1}, at, false)); err != nil {
					t.Fatal(err)
				}
				got = append(got, *n)
			}
			want := []Cost{
				{Requests: 20, Listings: 1, Summaries: 2},
				{Requests: 15, Listings: 1, Summaries: 2},
				{Requests: 16, Listings: 1, Summaries: 4},
			}
			if !slices.Equal(got, want) {
				t.Errorf("with %d dumps a drill and two restores cost %+v, want %+v", DumpCount(w.Store1), got, want)
			}
		}
	})
}

// The leads of a search must not hide an object whose guide has gone with its dump.
func TestUndeleteAfterLossOfDump(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.Run(RunNow)
		before := w.Store1.Keys(objects.Readable)
		w.WriteText("f", "only an object has it")
		w.BackUpAndRemove("f")
		w.Run(DumpLater)
		for _, key := range w.Store1.Keys(objects.Readable) {
			if !slices.Contains(before, key) {
				w.Store1.Remove(key)
			}
		}
		for _, listings := range []int{1, 0} {
			if got := w.Cost(Versions("f", new([]*Version))); got.Listings != listings {
				t.Errorf("a search costs %+v, want %d listings", got, listings)
			}
			w.Run(DumpLater)
		}
	})
}

func TestDumpNoticesShortCompressedObject(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		prefix    string
		size      int
		condition simtest.Condition
	}{
		{destination.ObjectsPrefix, 10_000, simtest.Condition{}},
		{destination.ObjectsPrefix, 10_000, ColdBucket},
		{container.SegmentPrefix, 40_000, simtest.Condition{}},
		{container.SegmentPrefix, 40_000, ColdBucket},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := NewSealedWorld(t, BothForms, Compressed)
			w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`)
			w.Store1.Set(c.condition)
			w.ArchiveAlone("f", c.size)
			w.Run(Task("dump"))
			key := w.Store1.Keys(c.prefix)[0]
			w.Store1.SetBytes(key, w.Store1.Bytes(key)[:5000])
			w.ExpectFailure(Task("dump"), "too short")
			w.ExpectState(Damaged, "f")
			w.Run(RunNow, Task("dump"))
			w.ExpectState(Releasable, "f")
		})
	}
}

func TestTreeIsCut(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const limit = 80 << 10
		w.KeepDeletedFor("0")
		w.EditPolicy(`size = "256M"`, `size = "80K"`)
		for i := range 150 {
			w.Mkdir(fmt.Sprint("top/d", i%3))
			w.Symlink("target", fmt.Sprint("top/d", i%3, "/", i))
		}
		w.WriteText("top/d1/f", "data")
		RunLater(w, RunNow)
		w.Rename("top", "moved")
		for _, suffix := range []string{"-moved.tar", "-tree.tar", "-tree.tar"} {
			w.WriteText("gone", "soon")
			RunLater(w, RunNow)
			if w.Remove("gone"); suffix == "-tree.tar" {
				RunLater(w, Task("repack"))
			}
			parts := 0
			for _, key := range w.Store1.Keys(destination.ObjectsPrefix) {
				if size := len(w.Store1.Bytes(key)); strings.HasSuffix(key, suffix) {
					if parts++; size > limit {
						t.Errorf("%s has %d bytes", key, size)
					}
				}
			}
			if parts < 2 || parts > 7 {
				t.Errorf("%d objects end in %s", parts, suffix)
			}
		}
		ExpectUnpacked(t, w, nil)
	})
}
