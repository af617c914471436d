// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"path"
	"testing"

	"scoutfs/archive/users"
	. "scoutfs/tests/rig/archiverig"
)

func TestUndeleteToKeepsOthersOut(t *testing.T) {
	const kim, other = 1, 2
	Simulate(t, func(t *testing.T, w *World) {
		for _, home := range []string{"kim", "closed since", "opened since", "open"} {
			w.WriteText(home+"/letters/doctor", "a secret")
			for _, name := range []string{home, home + "/letters", home + "/letters/doctor"} {
				w.Chown(name, kim, kim)
			}
			w.Chmod(home+"/letters/doctor", 0o644)
			w.Chmod(home+"/letters", 0o755)
			w.Chmod(home, 0o755)
		}
		w.Chmod("kim", 0o700)
		w.Chmod("opened since", 0o700)
		w.Run(RunNow)
		at := w.Moment()
		w.Chmod("closed since", 0o700)
		w.Chmod("opened since", 0o755)
		for _, c := range []struct {
			path, to, file string
			mode           uint32 // of the top
			isOpen         bool
		}{
			{"kim/letters", "a", "letters/doctor", 0o700, false},
			{"kim/letters/doctor", "b", "doctor", 0o600, false},
			{"closed since/letters", "c", "letters/doctor", 0o700, false},
			{"opened since/letters", "d", "letters/doctor", 0o700, false},
			{"kim/letters", "kim/old", "letters/doctor", 0o755, false},
			{"open/letters", "e", "letters/doctor", 0o755, true},
		} {
			w.Mkdir(c.to)
			w.Chmod(c.to, 0o755)
			for range 2 {
				w.Run(UndeleteAt(c.path, at, c.to))
			}
			file := c.to + "/" + c.file
			mode := w.Stat(c.to+"/"+path.Base(c.path)).Mode & 0o777
			if w.MayRead(other, file) != c.isOpen || !w.MayRead(kim, file) || mode != c.mode {
				t.Errorf("%+v: the top has the mode %o", c, mode)
			}
		}

		w.Mkdir("shared")
		w.Chmod("shared", 0o1777)
		w.Run(SearchBy(kim, users.OpUndelete, "kim/letters", at, "shared", new(SearchResult)))
		if w.MayRead(other, "shared/letters/doctor") || !w.MayRead(kim, "shared/letters/doctor") {
			t.Error("the undelete of a user opens the file")
		}
	})
}

func TestUndeleteToKeepsTheOwnerOut(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("sealed/kim/f", "a secret")
		w.Chown("sealed/kim", 1, 1)
		w.Chmod("sealed", 0o700)
		w.Mkdir("open")
		w.Chmod("open", 0o755)
		w.Run(RunNow)
		at := w.Moment()
		w.ExpectFailure(UndeleteAt("sealed/kim", at, "open"), "missing or private")
		if w.Exists("open/kim") {
			t.Error("the refused undelete has made the top")
		}
		w.Run(UndeleteAt("sealed/kim", at, "open/new"))
		if w.MayRead(1, "open/new/kim/f") {
			t.Error("the owner gets in")
		}
	})
}
