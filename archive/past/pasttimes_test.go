// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past_test

import (
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/catalog"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/archive/past"
	"scoutfs/archive/sealed"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// withholdLast removes the last key with a prefix and a suffix, and returns what puts it back.
func withholdLast(s *simtest.Store, prefix, suffix string) (deliver func()) {
	var last string
	for _, key := range s.Keys(prefix) {
		if strings.HasSuffix(key, suffix) {
			last = key
		}
	}
	data := s.Bytes(last)
	s.Remove(last)
	return func() { s.SetBytes(last, data) }
}

func TestMountKeepsTimeOfNameInUse(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "good")
		w.Run(RunNow)
		time.Sleep(3 * time.Second)
		b := browse(w.Node, nil, false, Store1)
		at := b.Visit("2s ago")
		r, err := b.NewReader(b.Find(at, "f"))
		if err != nil {
			t.Fatal(err)
		}
		w.WriteText("f", "garbage")
		w.Run(RunNow)
		time.Sleep(2 * past.Freshness) // with an open file
		release := b.Hold(at)
		r.Close()
		time.Sleep(2 * past.Freshness) // with an open directory
		release()
		for range 5 { // with nothing but paths
			time.Sleep(past.VisitPause)
			b.Visit("2s ago")
		}
		b.ExpectText(b.Visit("2s ago"), "f", "good")
		time.Sleep(past.VisitPause + time.Second)
		b.ExpectText(b.Visit("2s ago"), "f", "garbage")

		early := b.Visit("1d ago")
		if _, err := b.Root(early); err != past.ErrNotFound {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if b.Visit("1d ago").Equal(early) {
			t.Error("a name keeps a time that cannot be shown")
		}
	})
}

func TestMountListsAnewForRecentTime(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "first")
		w.Run(RunNow)
		b := browse(w.Node, nil, false, Store1)
		for _, skew := range []time.Duration{0, time.Hour} {
			b.Find(time.Time{}, "f")
			w.WriteText("f", skew.String())
			w.Run(RunNow)
			b.ExpectText(w.Moment().Add(skew), "f", skew.String())
		}

		soon := w.Moment().Add(20 * time.Second)
		b.Find(soon, "f")
		w.WriteText("f", "in time")
		w.Run(RunNow)
		time.Sleep(time.Until(soon) + time.Second)
		b.ExpectText(soon, "f", "in time")

		w.Remove("f")
		w.Run(Task("dump"))
		if times, err := b.Times(); err != nil || len(times) != DumpCount(w.Store1) {
			t.Errorf("the times lack the new dump: %v, %v", times, err)
		}
	})
}

func TestMountKeepsTreeInUse(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, text := range []string{"first", "on its way"} {
			w.WriteText("f", text)
			w.Run(RunNow)
		}
		deliver := withholdLast(w.Store1, destination.ObjectsPrefix, "")
		at := w.Moment()
		b := browse(w.Node, nil, false, Store1)
		release := b.Hold(at)
		b.ExpectText(at, "f", "first")
		deliver()
		time.Sleep(2 * past.Freshness)
		for range 6 {
			b.ExpectText(w.Moment(), "f", "on its way")
		}
		b.ExpectText(at, "f", "first")
		release()
		time.Sleep(past.VisitPause + time.Second)
		b.ExpectText(at, "f", "on its way")
	})
}

func TestMountMarksOlderContents(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range []string{"same", "changed", "replaced"} {
			w.WriteText(name, "monday")
		}
		w.Run(RunNow)
		w.WriteText("changed", "tuesday")
		w.WriteText("new", "tuesday")
		w.Rename("new", "replaced")
		w.Run(RunNow)
		between := w.Moment()
		w.Run(DumpLater)
		withholdLast(w.Store1, destination.ObjectsPrefix, "")
		one := browse(w.Node, nil, false, Store1)
		both := browse(w.Node, nil, false, Store1, Store2)
		for name, isOlder := range map[string]bool{"same": false, "changed": true, "replaced": true} {
			one.ExpectText(time.Time{}, name, "monday")
			if one.Find(time.Time{}, name).IsOlder != isOlder || both.Find(time.Time{}, name).IsOlder {
				t.Errorf("%s has a wrong mark", name)
			}
		}
		one.ExpectText(between, "changed", "monday") // only the lost object had an entry
		one.ExpectLogged("objects of that time are missing")
	})
}

func TestMountWithOlderKey(t *testing.T) {
	for _, dates := range Cases([]objects.Dates{objects.LooseDates, objects.ServerDates}) {
		SimulateSealed(t, func(t *testing.T, w *World, old *sealed.Ring) {
			w.Store2.Set(simtest.Condition{Dates: dates})
			w.WriteText("d/f", "old")
			w.Run(RunNow)
			w.WriteText("d/g", "after the dump")
			w.Run(RunNow)
			at := w.Moment()
			w.InitSaving(Storage{RotateKey: true})
			w.WriteText("d/f", "new")
			w.Run(RunNow, Task("dump"))
			b := browse(w.Node, old, false, Store2)
			times, err := b.Times()
			if err != nil || len(times) != 1 {
				t.Fatalf("the times are %v, %v", times, err)
			}
			b.ExpectText(times[0], "d/f", "old")
			for _, at := range []time.Time{at, {}} {
				b.ExpectText(at, "d/f", "old")
				b.ExpectText(at, "d/g", "after the dump")
			}
			b.ExpectLogged("the changes since a newer key are left out")
		})
	}
}

func TestMountBesideHalfReplicatedDump(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, text := range []string{"old", "new"} {
			w.WriteText("d/f", text)
			w.Run(RunNow, DumpLater)
		}
		at := w.Moment()
		parts := [][2]string{
			{destination.DumpsPrefix, catalog.SummarySuffix}, {destination.DumpsPrefix, catalog.EntriesSuffix},
			{destination.GuidesPrefix, ""},
		}
		for missing := range 1 << len(parts) {
			replica := w.Store1.Clone()
			for i, part := range parts {
				if missing>>i&1 == 1 {
					withholdLast(replica, part[0], part[1])
				}
			}
			w.Site.SetStore("/replica", replica)
			b := browse(w.Node, nil, false, "/replica")
			if _, err := b.Times(); err != nil {
				t.Error(err)
			}
			b.ExpectText(at, "d/f", "new")
			b.ExpectText(time.Time{}, "d/f", "new")
		}
	})
}

// A dump that a repack has deleted since the listing must not count as one that is missing.
func TestMountListsAnewAfterDeletion(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.WriteText("gone", "text")
		w.WriteText("kept", "text")
		w.Run(RunNow)
		b := browse(w.Node, nil, false, Store1)
		w.Remove("gone")
		w.Run(Task("repack"))
		root, err := b.Root(time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.Lookup(root, "gone"); err != past.ErrNotFound {
			t.Errorf("the lookup of a deleted file gives %v", err)
		}
	})
}

func TestMountWaitsForBusyServer(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = 8 << 10
		small := w.ArchiveAlone("small", 1000)
		large := w.ArchiveAlone("large", 60_000)
		beBusy := func() {
			w.Store1.Set(simtest.Condition{Busy: true})
			time.AfterFunc(40*time.Second, func() { w.Store1.Set(simtest.Condition{}) })
		}
		beBusy()
		b := browse(w.Node, nil, false, Store1)
		for name, data := range map[string][]byte{"small": small, "large": large} {
			time.Sleep(2 * past.Freshness)
			beBusy()
			f := b.Find(time.Time{}, name)
			beBusy()
			b.Expect(f, data, nil)
		}

		both := browse(w.Node, nil, false, Store1, Store2)
		f := both.Find(time.Time{}, "large")
		w.Store1.Set(simtest.Condition{Busy: true})
		start := time.Now()
		both.Expect(f, large, nil)
		if waited := time.Since(start); waited > 0 {
			t.Errorf("a read waits for %v beside a good copy", waited)
		}
		b.Expect(f, large, objects.ErrBusy) // the patience has an end
		both.Expect(both.Find(time.Time{}, "small"), small, nil)
	})
}
