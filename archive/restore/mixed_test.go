// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"strings"
	"syscall"
	"testing"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

const exactSuffix = ".exact-20000101T000000Z"

// mixedFile returns a file of user 1 with an exact copy of its first state, and a mixed one.
func mixedFile(w *World, name string) *BusyFile {
	w.Give(1, 0o755, "home/")
	f := w.NewBusyFile(name, 300_000)
	w.Chown(name, 1, 1)
	w.Chmod(name, 0o640)
	w.Run(RunNow)
	w.Moment()
	f.BackUpDuring(f.Transact)
	w.Moment()
	w.Run(Task("dump"))
	return f
}

func TestRestoreWithMixedFileTakesOver(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		f := mixedFile(w, "home/db")
		h := w.EmptyVolume("restored")
		if r, err := h.TryRestore(true, Store1, Store2); err != nil || r.Failed != 1 || r.Files != 3 {
			t.Fatalf("the restore gives %+v, %v", r, err)
		}
		h.ExpectAccess("home/db"+exactSuffix, 0o640, 1, 1)
		h.KeepDeletedFor("0")
		h.Run(RunNow)
		h.ExpectCopies("home/db", "copy1 mixed, copy2 mixed")
		h.Run(Task("repack"), Task("repack"), Task("verify"), Task("drill"), Stage("."), Task("scrub"))
		h.ExpectData("home/db"+exactSuffix, f.States[0])

		h.WriteAt("home/db", []byte("repaired"), 0)
		h.Run(RunNow)
		h.ExpectCopies("home/db", "copy1 exact, copy2 exact")
	})
}

func TestRepeatedRestoreNamesMixedFile(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		name := strings.Repeat("ä", 127)
		mixedFile(w, "home/"+name)
		h := w.EmptyVolume("restored")
		for range 2 {
			RestoreInto(h, nil, Store1).ExpectFailures(1).ExpectLogged("last_exact", exactSuffix)
			h.ExpectNames("home", name[:232]+exactSuffix+" "+name)
		}
	})
}

func TestMissingExactContentsStopTheTakeOver(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		mixedFile(w, "home/db")
		h := w.EmptyVolume("restored")
		Watched(h, func(_ *simtest.Process, c simtest.Call) error {
			if c.Op == "Lookup" && strings.HasSuffix(c.Name, exactSuffix) {
				return syscall.EIO
			}
			return nil
		}, func(p *simtest.Process) (Report, error) {
			return RestoreIn(p.Ctx, p.Env, []string{Store1, Store2}, NoTime, true)
		}).ExpectFailures(1).ExpectLogged("cannot bring back its last exact contents", "home/db")
		w.Run(Task("dump")) // the old volume still owns the destinations
	})
}

func TestUndeleteOffersBoth(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		f := mixedFile(w, "home/db")
		then := w.Moment()
		var versions []*Version
		w.Run(Versions("home/db", &versions))
		if len(versions) < 2 || versions[0].IsMixed || !strings.HasSuffix(versions[1].String(), "(mixed)") {
			t.Fatalf("the versions are %v", versions)
		}
		w.Remove("home/db")
		w.Run(Task("dump"))

		w.ExpectFailure(Undelete("home"), "home/db: it may mix two states")
		w.ExpectFailure(UndeleteAt("home/db", then, "then"), "then/db: it may mix two states")
		w.ExpectAnswer(w.Ask("undelete", "home/db", versions[1].Time, "home/mine"), "files=1 failed=1",
			"path=/view/home/mine/db", "archive versions")
		w.Run(Stage("."))
		for _, dir := range []string{"home", "then"} {
			w.ExpectData(dir+"/db"+exactSuffix, f.States[0])
			w.ExpectAccess(dir+"/db"+exactSuffix, 0o640, 1, 1)
			if copies := w.Ls(dir + "/db").Copies; !copies[0].IsMixed {
				t.Errorf("%s/db has the copies %+v", dir, copies)
			}
		}
	})
}
