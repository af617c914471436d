// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"strings"
	"testing"
	"time"

	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/past"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/traits"
)

func (b browsing) expectText(at time.Time, name, want string) {
	b.t.Helper()
	b.expect(b.find(at, name), []byte(want), nil)
}

func (b browsing) expectLogged(want string) {
	b.t.Helper()
	if log := b.process.Log(); !strings.Contains(log, want) {
		b.t.Errorf("the log lacks %q:\n%s", want, log)
	}
}

func (b browsing) timeOf(name string) time.Time {
	b.t.Helper()
	at, err := b.TimeOf(name)
	if err != nil {
		b.t.Fatal(err)
	}
	return at
}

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
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "good")
		w.run(runNow)
		time.Sleep(3 * time.Second)
		b := w.browse(nil, false, store1)
		at := b.timeOf("2s ago")
		r, err := b.NewReader(b.find(at, "f"))
		if err != nil {
			t.Fatal(err)
		}
		w.writeText("f", "garbage")
		w.run(runNow)
		time.Sleep(2 * past.Freshness) // with an open file
		release := b.Hold(at)
		r.Close()
		time.Sleep(2 * past.Freshness) // with an open directory
		release()
		for range 5 { // with nothing but paths
			time.Sleep(past.VisitPause)
			b.timeOf("2s ago")
		}
		b.expectText(b.timeOf("2s ago"), "f", "good")
		time.Sleep(past.VisitPause + time.Second)
		b.expectText(b.timeOf("2s ago"), "f", "garbage")

		early := b.timeOf("1d ago")
		if _, err := b.Root(early); err != past.ErrNotFound {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if b.timeOf("1d ago").Equal(early) {
			t.Error("a name keeps a time that cannot be shown")
		}
	})
}

func TestMountListsAnewForRecentTime(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "first")
		w.run(runNow)
		b := w.browse(nil, false, store1)
		for _, skew := range []time.Duration{0, time.Hour} {
			b.find(time.Time{}, "f")
			w.writeText("f", skew.String())
			w.run(runNow)
			b.expectText(w.moment().Add(skew), "f", skew.String())
		}

		soon := w.moment().Add(20 * time.Second)
		b.find(soon, "f")
		w.writeText("f", "in time")
		w.run(runNow)
		time.Sleep(time.Until(soon) + time.Second)
		b.expectText(soon, "f", "in time")

		w.Remove("f")
		w.run(task("dump"))
		if times, err := b.Times(); err != nil || len(times) != dumpCount(w.store1) {
			t.Errorf("the times lack the new dump: %v, %v", times, err)
		}
	})
}

func TestMountKeepsTreeInUse(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for _, text := range []string{"first", "on its way"} {
			w.writeText("f", text)
			w.run(runNow)
		}
		deliver := withholdLast(w.store1, destination.ObjectsPrefix, "")
		at := w.moment()
		b := w.browse(nil, false, store1)
		release := b.Hold(at)
		b.expectText(at, "f", "first")
		deliver()
		time.Sleep(2 * past.Freshness)
		for range 6 {
			b.expectText(w.moment(), "f", "on its way")
		}
		b.expectText(at, "f", "first")
		release()
		time.Sleep(past.VisitPause + time.Second)
		b.expectText(at, "f", "on its way")
	})
}

func TestMountMarksOlderContents(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for _, name := range []string{"same", "changed", "replaced"} {
			w.writeText(name, "monday")
		}
		w.run(runNow)
		w.writeText("changed", "tuesday")
		w.writeText("new", "tuesday")
		w.Rename("new", "replaced")
		w.run(runNow)
		between := w.moment()
		w.run(dumpLater)
		withholdLast(w.store1, destination.ObjectsPrefix, "")
		one := w.browse(nil, false, store1)
		both := w.browse(nil, false, store1, store2)
		for name, isOlder := range map[string]bool{"same": false, "changed": true, "replaced": true} {
			one.expectText(time.Time{}, name, "monday")
			if one.find(time.Time{}, name).IsOlder != isOlder || both.find(time.Time{}, name).IsOlder {
				t.Errorf("%s has a wrong mark", name)
			}
		}
		one.expectText(between, "changed", "monday") // only the lost object had an entry
		one.expectLogged("objects of that time are missing")
	})
}

func TestMountWithOlderKey(t *testing.T) {
	for _, dates := range []traits.Dates{traits.LooseDates, traits.ServerDates} {
		simulateSealed(t, func(t *testing.T, w *world, old *sealed.Ring) {
			w.store2.Set(simtest.Condition{Dates: dates})
			w.writeText("d/f", "old")
			w.run(runNow)
			w.writeText("d/g", "after the dump")
			w.run(runNow)
			at := w.moment()
			w.initSaving(Storage{RotateKey: true})
			w.writeText("d/f", "new")
			w.run(runNow, task("dump"))
			b := w.browse(old, false, store2)
			times, err := b.Times()
			if err != nil || len(times) != 1 {
				t.Fatalf("the times are %v, %v", times, err)
			}
			b.expectText(times[0], "d/f", "old")
			for _, at := range []time.Time{at, {}} {
				b.expectText(at, "d/f", "old")
				b.expectText(at, "d/g", "after the dump")
			}
			b.expectLogged("the changes since a newer key are left out")
		})
	}
}

func TestMountBesideHalfReplicatedDump(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for _, text := range []string{"old", "new"} {
			w.writeText("d/f", text)
			w.run(runNow, dumpLater)
		}
		at := w.moment()
		parts := [][2]string{
			{destination.DumpsPrefix, catalog.SummarySuffix}, {destination.DumpsPrefix, catalog.EntriesSuffix},
			{destination.GuidesPrefix, ""},
		}
		for missing := range 1 << len(parts) {
			replica := w.store1.Clone()
			for i, part := range parts {
				if missing>>i&1 == 1 {
					withholdLast(replica, part[0], part[1])
				}
			}
			w.site.SetStore("/replica", replica)
			b := w.browse(nil, false, "/replica")
			if _, err := b.Times(); err != nil {
				t.Error(err)
			}
			b.expectText(at, "d/f", "new")
			b.expectText(time.Time{}, "d/f", "new")
		}
	})
}

// A dump that a repack has deleted since the listing must not count as one that is missing.
func TestMountListsAnewAfterDeletion(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("0")
		w.writeText("gone", "text")
		w.writeText("kept", "text")
		w.run(runNow)
		b := w.browse(nil, false, store1)
		w.Remove("gone")
		w.run(task("repack"))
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
	simulate(t, func(t *testing.T, w *world) {
		w.site.PieceSize = 8 << 10
		small := w.archiveAlone("small", 1000)
		large := w.archiveAlone("large", 60_000)
		beBusy := func() {
			w.store1.Set(simtest.Condition{Busy: true})
			time.AfterFunc(40*time.Second, func() { w.store1.Set(simtest.Condition{}) })
		}
		beBusy()
		b := w.browse(nil, false, store1)
		for name, data := range map[string][]byte{"small": small, "large": large} {
			time.Sleep(2 * past.Freshness)
			beBusy()
			f := b.find(time.Time{}, name)
			beBusy()
			b.expect(f, data, nil)
		}

		both := w.browse(nil, false, store1, store2)
		f := both.find(time.Time{}, "large")
		w.store1.Set(simtest.Condition{Busy: true})
		start := time.Now()
		both.expect(f, large, nil)
		if waited := time.Since(start); waited > 0 {
			t.Errorf("a read waits for %v beside a good copy", waited)
		}
		b.expect(f, large, traits.ErrBusy) // the patience has an end
		both.expect(both.find(time.Time{}, "small"), small, nil)
	})
}
