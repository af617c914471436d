// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"errors"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/objects"
)

func emptyKeys(prefix string) func(*simtest.Store) {
	return func(s *simtest.Store) {
		for _, key := range s.Keys(prefix) {
			s.Remove(key) // an object cannot change while it has a lock
			s.SetBytes(key, nil)
		}
	}
}

func removeKeys(prefix string) func(*simtest.Store) {
	return func(s *simtest.Store) {
		for _, key := range s.Keys(prefix) {
			s.Remove(key)
		}
	}
}

func addStrays(s *simtest.Store) {
	for _, key := range s.Keys("") {
		dir, name := path.Split(key)
		for _, stray := range []string{"@eaDir/" + name, name + "@SynoEAStream", "Thumbs.db", "x.json"} {
			s.SetBytes(dir+stray, []byte("{}"))
		}
	}
}

// lastKey returns the last key with a prefix that has a suffix in its plain form.
func lastKey(s *simtest.Store, prefix, suffix string) string {
	keys := slices.DeleteFunc(s.Keys(prefix),
		func(key string) bool { return !strings.HasSuffix(plainKey(key), suffix) })
	return slices.Max(append(keys, "-"))
}

// controlFaults are the mishaps of small files. The simulation restores past them too.
var controlFaults = []struct {
	name  string
	spoil func(*simtest.Store)
}{
	{"strays", addStrays},
	{"empty marker", emptyKeys(objects.Marker)},
	{"no marker", removeKeys(objects.Marker)},
	{"empty owners", emptyKeys(destination.OwnersPrefix)},
	{"no owners", removeKeys(destination.OwnersPrefix)},
	{"no last owner", func(s *simtest.Store) { s.Remove(lastKey(s, destination.OwnersPrefix, "")) }},
	{"none", func(*simtest.Store) {}},
}

// TestControlFiles spoils a destination that has had two owners.
func TestControlFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, keys := newSealedWorld(t, sealed.Form{}, bothForms)
		w.writeText("old", "old")
		w.run(runNow)
		heir := w.expectRestored(keys, nil, store1, store2)
		heir.writeText("new", "new")
		heir.run(runNow)
		summary := func(s *simtest.Store) string { return lastKey(s, destination.DumpsPrefix, catalog.SummarySuffix) }
		faults := map[string]func(*simtest.Store){
			"empty summary": func(s *simtest.Store) { s.SetBytes(summary(s), nil) },
			"no summary":    func(s *simtest.Store) { s.Remove(summary(s)) },
			"no names": func(s *simtest.Store) { // nor do the owners of release 0.3 have any
				s.Remove(objects.Marker)
				removeKeys(destination.OwnersPrefix)(s)
			},
		}
		for _, f := range controlFaults {
			faults[f.name] = f.spoil
		}
		for address, keys := range map[string]*sealed.Ring{store1: nil, store2: keys} {
			whole := w.site.Store(address)
			for name, spoil := range faults {
				t.Log(name, "in", address)
				w.site.SetStore(address, whole.Clone())
				spoil(w.site.Store(address))
				if err := failureOf(heir.try(task("drill"))); (err == nil) != (name == "strays" || name == "none") {
					t.Errorf("the drill gives %v", err)
				}
				files := map[string][]byte{"old": []byte("old"), "new": []byte("new")}
				w.expectRestored(keys, files, address).vol.Close()
				if got := w.site.Store(address).Bytes(objects.Marker); !bytes.Equal(got, whole.Bytes(objects.Marker)) {
					t.Errorf("the marker is now %s", got)
				}
			}
			w.site.SetStore(address, whole)
		}
	})
}

// The clock of the first owner was ahead, so its dumps and objects have the last names.
func TestLostOwnerAfterWrongClock(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Mount.JumpClock(400 * 24 * time.Hour)
		w.writeText("old", "old")
		w.run(runNow, task("dump"))
		heir := w.restore(true, store1, store2)
		heir.writeText("new", "new")
		heir.run(runNow)
		for _, f := range controlFaults {
			t.Log(f.name)
			w.site.SetStore(store1, w.store1.Clone())
			f.spoil(w.site.Store(store1))
			h := w.restore(false, store1)
			h.expectTexts("old", "old", "new", "new")
			h.vol.Close()
		}
	})
}

// An interrupted repack has deleted the first owner's last dump, but not one from a wrong clock.
func TestLostOwnerAfterPartialRepack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Mount.JumpClock(400 * 24 * time.Hour)
		w.writeText("old", "old")
		w.run(runNow, task("dump"))
		w.Mount.JumpClock(-400 * 24 * time.Hour)
		w.run(task("dump"))
		last := w.store1.Keys(destination.DumpsPrefix)[0]
		w.moment()
		heir := w.restore(true, store1, store2)
		heir.writeText("new", "new")
		heir.run(runNow)
		removeKeys(last)(w.store1)
		removeKeys(destination.OwnersPrefix)(w.store1)
		w.restore(false, store1).expectTexts("old", "old", "new", "new")
	})
}

// The objects of the last owner have earlier names than its dump and than all other objects.
func TestLostOwnerWithEarlyObjects(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("old", "old")
		w.run(runNow)
		heir := w.restore(true, store1, store2)
		heir.Mount.JumpClock(-400 * 24 * time.Hour)
		heir.writeText("new", "new")
		heir.run(runNow)
		heir.Mount.JumpClock(400 * 24 * time.Hour)
		heir.run(task("dump"))
		w.store1.Remove(lastKey(w.store1, destination.OwnersPrefix, ""))
		w.restore(false, store1).expectTexts("old", "old", "new", "new")
	})
}

func TestRestoreFromObjectsAlone(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "data")
		w.run(runNow)
		removeKeys(objects.Readable)(w.store1)
		w.store1.Remove(objects.Marker)
		h := w.restore(true, store1)
		h.expectTexts("f", "data")
		h.run(runNow, task("drill"))

		_, err := w.emptyVolume("empty").tryRestore(true, "/unmounted")
		if keys := w.site.Store("/unmounted").Keys(""); !errors.Is(err, objects.ErrNoMarker) || len(keys) > 0 {
			t.Errorf("a restore from an empty directory gives %v, and writes %q", err, keys)
		}
	})
}

// TestDamagedOwnerStopsWrites: the record may have been that of another volume.
func TestDamagedOwnerStopsWrites(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store1.SetBytes(destination.OwnersPrefix+"000002", nil)
		w.expectFailure(task("repack"), "init --take-over")
		expectErrorText(t, w.tryInit(false), "init --take-over")
		if err := w.tryInit(true); err != nil {
			t.Fatal(err)
		}
		w.run(task("repack"))
	})
}

// Such a destination gets no copies, which health must say before a file needs one.
func TestHealthNamesLostOwner(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const fault = "archive_unchecked*no record of its owner"
		w.writeText("f", "data")
		w.run(runNow)
		removeKeys(destination.OwnersPrefix)(w.store1)
		w.expectFaults("archive_no_agent", fault)
		w.startAgent()
		time.Sleep(time.Minute)
		w.expectFaults(fault)
		w.run(takingOver(false))
		time.Sleep(destination.AuditPause + time.Minute)
		w.expectFaults()
	})
}

func TestRestoreIsNotRepeatedAfterChanges(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "old")
		w.writeText("gone", "old")
		w.run(runNow)
		for _, change := range []func(){
			func() { w.writeText("f", "new") },
			func() { w.Chmod("f", 0o600) },
			func() { w.Remove("gone"); w.run(task("dump")) },
		} {
			h := w.restore(false, store1)
			if err := failureOf(h.tryRestore(false, store1, store2)); err != nil {
				t.Fatalf("without a change: %v", err)
			}
			change()
			w.run(runNow)
			for _, address := range []string{store1, store2} {
				_, err := h.tryRestore(true, address)
				expectErrorText(t, err, "the archive has changed since")
			}
		}
	})
}

func TestRepeatedRestoreReportsOlderContents(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.lagging()
		w.writeText("f", "old")
		w.run(runNow)
		w.writeText("f", "new")
		w.run(runOnce)
		h := w.restore(false, store2)
		expectErrorText(t, failureOf(h.tryRestore(true, store1, store2)), "from an older record")
		h.Remove("f")
		if err := failureOf(h.tryRestore(true, store1, store2)); err != nil {
			t.Fatal(err)
		}
		h.expectTexts("f", "new")
	})
}
