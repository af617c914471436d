// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/catalog"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/archive/sealed"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// TestControlFiles spoils a destination that has had two owners.
func TestControlFiles(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w, keys := NewSealedWorld(t, sealed.Form{}, BothForms)
		w.WriteText("old", "old")
		w.Run(RunNow)
		heir := w.ExpectRestored(keys, nil, Store1, Store2)
		heir.WriteText("new", "new")
		heir.Run(RunNow)
		summary := func(s *simtest.Store) string { return LastKey(s, destination.DumpsPrefix, catalog.SummarySuffix) }
		faults := map[string]func(*simtest.Store){
			"empty summary": func(s *simtest.Store) { s.SetBytes(summary(s), nil) },
			"no summary":    func(s *simtest.Store) { s.Remove(summary(s)) },
			"no names": func(s *simtest.Store) { // nor do the owners of release 0.3 have any
				s.Remove(objects.Marker)
				RemoveKeys(destination.OwnersPrefix)(s)
			},
		}
		for _, f := range ControlFaults {
			faults[f.Name] = f.Spoil
		}
		for address, keys := range map[string]*sealed.Ring{Store1: nil, Store2: keys} {
			whole := w.Site.Store(address)
			for name, spoil := range faults {
				t.Log(name, "in", address)
				w.Site.SetStore(address, whole.Clone())
				spoil(w.Site.Store(address))
				if err := FailureOf(heir.Attempt(Task("drill"))); (err == nil) != (name == "strays" || name == "none") {
					t.Errorf("the drill gives %v", err)
				}
				files := map[string][]byte{"old": []byte("old"), "new": []byte("new")}
				w.ExpectRestored(keys, files, address).Vol.Close()
				if got := w.Site.Store(address).Bytes(objects.Marker); !bytes.Equal(got, whole.Bytes(objects.Marker)) {
					t.Errorf("the marker is now %s", got)
				}
			}
			w.Site.SetStore(address, whole)
		}
	})
}

// The clock of the first owner was ahead, so its dumps and objects have the last names.
func TestLostOwnerAfterWrongClock(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Mount.JumpClock(400 * 24 * time.Hour)
		w.WriteText("old", "old")
		w.Run(RunNow, Task("dump"))
		heir := w.Restore(true, Store1, Store2)
		heir.WriteText("new", "new")
		heir.Run(RunNow)
		for _, f := range ControlFaults {
			t.Log(f.Name)
			w.Site.SetStore(Store1, w.Store1.Clone())
			f.Spoil(w.Site.Store(Store1))
			h := w.Restore(false, Store1)
			h.ExpectTexts("old", "old", "new", "new")
			h.Vol.Close()
		}
	})
}

// An interrupted repack has deleted the first owner's last dump, but not one from a wrong clock.
func TestLostOwnerAfterPartialRepack(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Mount.JumpClock(400 * 24 * time.Hour)
		w.WriteText("old", "old")
		w.Run(RunNow, Task("dump"))
		w.Mount.JumpClock(-400 * 24 * time.Hour)
		w.Run(Task("dump"))
		last := w.Store1.Keys(destination.DumpsPrefix)[0]
		w.Moment()
		heir := w.Restore(true, Store1, Store2)
		heir.WriteText("new", "new")
		heir.Run(RunNow)
		RemoveKeys(last)(w.Store1)
		RemoveKeys(destination.OwnersPrefix)(w.Store1)
		w.Restore(false, Store1).ExpectTexts("old", "old", "new", "new")
	})
}

// The objects of the last owner have earlier names than its dump and than all other objects.
func TestLostOwnerWithEarlyObjects(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("old", "old")
		w.Run(RunNow)
		heir := w.Restore(true, Store1, Store2)
		heir.Mount.JumpClock(-400 * 24 * time.Hour)
		heir.WriteText("new", "new")
		heir.Run(RunNow)
		heir.Mount.JumpClock(400 * 24 * time.Hour)
		heir.Run(Task("dump"))
		w.Store1.Remove(LastKey(w.Store1, destination.OwnersPrefix, ""))
		w.Restore(false, Store1).ExpectTexts("old", "old", "new", "new")
	})
}

func TestRestoreFromObjectsAlone(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "data")
		w.Run(RunNow)
		RemoveKeys(objects.Readable)(w.Store1)
		w.Store1.Remove(objects.Marker)
		h := w.Restore(true, Store1)
		h.ExpectTexts("f", "data")
		h.Run(RunNow, Task("drill"))

		_, err := w.EmptyVolume("empty").TryRestore(true, "/unmounted")
		if keys := w.Site.Store("/unmounted").Keys(""); !errors.Is(err, objects.ErrNoMarker) || len(keys) > 0 {
			t.Errorf("a restore from an empty directory gives %v, and writes %q", err, keys)
		}
	})
}

// TestDamagedOwnerStopsWrites: the record may have been that of another volume.
func TestDamagedOwnerStopsWrites(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store1.SetBytes(destination.OwnersPrefix+"000002", nil)
		w.ExpectFailure(Task("repack"), "init --take-over")
		ExpectErrorText(t, w.TryInit(false), "init --take-over")
		if err := w.TryInit(true); err != nil {
			t.Fatal(err)
		}
		w.Run(Task("repack"))
	})
}

// Such a destination gets no copies, which health must say before a file needs one.
func TestHealthNamesLostOwner(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const fault = "archive_unchecked*no record of its owner"
		w.WriteText("f", "data")
		w.Run(RunNow)
		RemoveKeys(destination.OwnersPrefix)(w.Store1)
		w.ExpectFaults("archive_no_agent", fault)
		w.StartAgent()
		time.Sleep(time.Minute)
		w.ExpectFaults(fault)
		w.Run(TakingOver(false))
		time.Sleep(destination.AuditPause + time.Minute)
		w.ExpectFaults()
	})
}

func TestRestoreIsNotRepeatedAfterChanges(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "old")
		w.WriteText("gone", "old")
		w.Run(RunNow)
		for _, change := range []func(){
			func() { w.WriteText("f", "new") },
			func() { w.Chmod("f", 0o600) },
			func() { w.Remove("gone"); w.Run(Task("dump")) },
		} {
			h := w.Restore(false, Store1)
			if err := FailureOf(h.TryRestore(false, Store1, Store2)); err != nil {
				t.Fatalf("without a change: %v", err)
			}
			change()
			w.Run(RunNow)
			for _, address := range []string{Store1, Store2} {
				_, err := h.TryRestore(true, address)
				ExpectErrorText(t, err, "the archive has changed since")
			}
		}
	})
}

func TestRepeatedRestoreReportsOlderContents(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Lagging()
		w.WriteText("f", "old")
		w.Run(RunNow)
		w.WriteText("f", "new")
		w.Run(RunOnce)
		h := w.Restore(false, Store2)
		ExpectErrorText(t, FailureOf(h.TryRestore(true, Store1, Store2)), "from an older record")
		h.Remove("f")
		if err := FailureOf(h.TryRestore(true, Store1, Store2)); err != nil {
			t.Fatal(err)
		}
		h.ExpectTexts("f", "new")
	})
}
