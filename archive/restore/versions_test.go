// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestEachListedVersionComesBack(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("d/f", "first")
		w.Run(BackUpOnly, DumpLater)
		w.WriteText("d/f", "no dump has this")
		w.Run(BackUpOnly)
		w.Truncate("d/f", 0)
		w.Run(DumpLater) // only a dump has this
		w.WriteText("d/draft", "draft")
		w.Run(BackUpOnly)
		w.WriteText("d/draft", "last")
		w.Rename("d/draft", "d/f")
		w.Run(BackUpOnly)
		w.WriteText("d/f", "not copied")
		var list []*Version
		w.Run(Versions("d/f", &list))
		want := []string{"first", "no dump has this", "", "draft", "last"}
		if len(list) != len(want) || slices.ContainsFunc(list, func(v *Version) bool { return v.IsCurrent }) {
			t.Fatalf("the versions are %v", list)
		}
		for i, v := range list {
			name, to := strings.TrimPrefix(v.Path, Mounted(".")+"/"), fmt.Sprint("v", i)
			w.Run(UndeleteAt(name, v.Time, to))
			w.ExpectAccess(to, 0o700, 0, 0)
			if made := to + name[1:]; w.Stat(made).Online != 0 || !time.Unix(w.Stat(made).Mtime[0], 0).Equal(
				v.Modified.Truncate(time.Second)) {
				t.Errorf("%s is %+v", made, w.Stat(made))
			}
			w.ExpectTexts(to+name[1:], want[i])
		}

		w.Run(BackUpOnly)
		w.Rename("d", "moved")
		list = nil
		w.Run(Versions("moved/f", &list))
		if len(list) != len(want)+1 || !list[len(want)].IsCurrent {
			t.Errorf("after the rename of the directory, the versions are %v", list)
		}
		w.Run(UndeleteAt("moved/f", list[0].Time, "by new path"))
		w.ExpectTexts("by new path/f", "first")
		for name, want := range map[string]error{"moved": syscall.EISDIR, "never": syscall.ENOENT} {
			if _, err := w.Attempt(Versions(name, &list)); !errors.Is(err, want) {
				t.Errorf("the versions of %s: %v", name, err)
			}
		}
	})
}

// ruinTree makes the tree t, and lets a bad script change it after the time that it returns.
func ruinTree(w *World, withDumps bool) time.Time {
	dump := func() {
		w.Run(BackUpOnly)
		if withDumps {
			w.Run(DumpLater)
		}
	}
	for _, name := range strings.Fields("same sub/overwritten renamed sub/deleted left long-gone replaced") {
		w.As(5, 6).Write("t/"+name, []byte(name))
	}
	w.Link("t/sub/deleted", "t/link")
	w.Symlink("same", "t/symlink")
	w.Chmod("t/sub", 0o750)
	w.Run(BackUpOnly)
	w.Remove("t/long-gone")
	dump()
	w.Rename("t/left", "left")
	replaceText(w.Node, "t/replaced", "successor")
	w.As(5, 6).Mkdir("t/empty")
	w.Touch("t/sub", time.Unix(1e9, 0))
	w.Run(BackUpOnly)
	at := w.Moment()
	w.WriteText("t/sub/overwritten", "SUB/OVERWRITTEN")
	w.WriteText("t/renamed", "encrypted")
	w.Rename("t/renamed", "t/renamed.locked")
	for _, name := range []string{"t/sub/deleted", "t/link", "t/empty"} {
		w.Remove(name)
	}
	w.WriteText("t/ransom/note", "pay")
	dump()
	return at
}

func expectOldTree(h *Node, dir string, withDumps bool) {
	h.T.Helper()
	gone := map[bool]string{false: " long-gone"}[withDumps] // only a dump records a deletion
	h.ExpectNames(dir, "empty link"+gone+" renamed replaced same sub symlink")
	h.ExpectAccess(dir+"/sub", 0o750, 5, 6)
	if h.Stat(dir+"/link").Ino != h.Stat(dir+"/sub/deleted").Ino || h.Stat(dir + "/sub").Mtime[0] != 1e9 {
		h.T.Errorf("%s has lost a link or a time", dir)
	}
	h.ExpectTexts(dir+"/sub/overwritten", "sub/overwritten", dir+"/renamed", "renamed", dir+"/same", "same",
		dir+"/replaced", "successor", dir+"/link", "sub/deleted")
}

func TestTreeComesBackAsItWas(t *testing.T) {
	testenv.Slow(t)
	for _, withDumps := range []bool{false, true} {
		Simulate(t, func(t *testing.T, w *World) {
			at := ruinTree(w, withDumps)
			objects := w.Store1.Keys(destination.ObjectsPrefix)
			w.Run(UndeleteAt("t", at, "old/copy"), UndeleteAt(".", at, "all"))
			if r := w.Run(UndeleteAt("t", at, "old/copy")); r.Files != 0 || w.Stat("old/copy/t/same").Online != 0 ||
				!slices.Equal(objects, w.Store1.Keys(destination.ObjectsPrefix)) {
				t.Errorf("data was moved, or the second run has made %d files", r.Files)
			}
			w.Run(BackUpOnly, Task("verify")) // three files share some copies
			expectOldTree(w.Node, "old/copy/t", withDumps)
			expectOldTree(w.Node, "all/t", withDumps)

			r, err := w.Attempt(UndeleteAt("t", at, ""))
			if err != nil || r.Failed != 1 || !strings.Contains(r.Error, "t/sub/overwritten: another file") {
				t.Errorf("in place: %+v, %v", r, err)
			}
			w.ExpectTexts("t/sub/overwritten", "SUB/OVERWRITTEN", "t/renamed", "renamed", "t/ransom/note", "pay")
			w.Rename("t", "ruined")
			w.Run(UndeleteAt("t/sub", at, ""))
			w.ExpectNames("t", "sub")
			w.Remove("t")
			w.Run(UndeleteAt("t", at, ""))
			expectOldTree(w.Node, "t", withDumps)
			if _, err := w.Attempt(UndeleteAt("t/ransom", at, "x")); !errors.Is(err, syscall.ENOENT) || w.Exists("x") {
				t.Errorf("a later directory: %v", err)
			}

			h := w.EmptyVolume("restored")
			if _, err := h.RestoreAt(at.Add(-time.Hour), true); !errors.Is(err, syscall.ENOENT) {
				t.Errorf("a restore of a time before the archive: %v", err)
			}
			if err := FailureOf(h.RestoreAt(at, false)); err != nil {
				t.Fatal(err)
			}
			h.ExpectNames(".", "left lost+found t") // with the file that was replaced
			expectOldTree(h, "t", withDumps)
			if _, err := h.RestoreAt(time.Time{}, false); !errors.Is(err, syscall.ENOTEMPTY) {
				t.Errorf("a restore of another state into the same volume: %v", err)
			}
		})
	}
}

func TestRestoreGoesBackBeforeATakeOver(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		at := ruinTree(w, true)
		w.Restore(true, Store1, Store2)
		h := w.EmptyVolume("second try")
		if err := FailureOf(h.RestoreAt(at, true)); err != nil {
			t.Fatal(err)
		}
		h.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		h.Run(Task("repack"))
		expectOldTree(h, "t", true)
	})
}

func TestTimeTakesLaterCopiesOfItsData(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("changed", "copied")
		w.Run(BackUpOnly)
		w.WriteText("changed", "never copied")
		w.WriteText("pending", "copied later")
		w.Run(DumpLater)
		at := w.Moment()
		w.WriteText("changed", "too new")
		w.Run(BackUpOnly)
		h := w.EmptyVolume("restored")
		if err := FailureOf(h.RestoreAt(at, false)); err != nil {
			t.Fatal(err)
		}
		h.ExpectTexts("changed", "copied", "pending", "copied later")
		Watched(w.Node, nil, func(p *simtest.Process) (Report, error) { return RunIn(p, UndeleteAt(".", at, "old")) }).
			ExpectFailures(0).ExpectLogged("older contents", "old/changed")
		w.ExpectTexts("old/changed", "copied", "old/pending", "copied later")
	})
}

func TestTimeDuringADump(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "good")
		w.Run(BackUpOnly, DumpLater)
		at := w.Moment()
		w.WriteText("f", "bad")
		w.Run(BackUpOnly, DumpLater)
		for i, edit := range []func(*StoredDump){
			func(d *StoredDump) { d.AsRelease02() },
			func(d *StoredDump) { d.End, d.Entry("f").Seen = w.Mount.Now(), at.UnixNano() }, // as from a view
		} {
			for _, s := range []*simtest.Store{w.Store1, w.Store2} {
				RewriteDump(t, s, func(d *StoredDump) { d.Start = at; edit(d) })
			}
			h := w.EmptyVolume(fmt.Sprint("restored", i))
			if err := FailureOf(h.RestoreAt(at, false)); err != nil {
				t.Fatal(err)
			}
			w.Run(UndeleteAt("f", at, fmt.Sprint(i)))
			h.ExpectTexts("f", "good")
			w.ExpectTexts(fmt.Sprint(i, "/f"), "good")
		}
	})
}

func TestPathOfATimeComesBeforeThatOfToday(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("name", "file")
		w.WriteText("dir/f", "below")
		w.Run(BackUpOnly)
		at := w.Moment()
		w.Remove("name")
		w.Rename("dir", "name")
		w.Run(UndeleteAt("name", at, "first"))
		w.Rename("name", "new name")
		w.Run(UndeleteAt("new name", at, "second"))
		w.ExpectTexts("first/name", "file", "second/new name/f", "below")
	})
}

func TestOldVersionAvoidsStrangers(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.As(1, 1).Write("home/sub/f", []byte("secret"))
		w.Chmod("home/sub/f", 0o4755)
		w.Run(BackUpOnly)
		at := w.Moment()
		w.Rename("home", "moved")
		w.As(2, 2).Mkdir("home")
		for _, name := range []string{"home", "home/sub/f"} {
			if err := FailureOf(w.Attempt(UndeleteAt(name, at, ""))); !strings.Contains(fmt.Sprint(err), "user 2") {
				t.Errorf("%s: %v", name, err)
			}
		}
		w.ExpectNames("home", "")
		w.Run(UndeleteAt("home/sub/f", at, "old"))
		w.ExpectAccess("old/f", 0o755, 1, 1)
	})
}

func TestRepackKeepsVersionsThatCameBack(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "good")
		w.Run(BackUpOnly)
		at := w.Moment()
		w.WriteText("f", "bad")
		w.Run(BackUpOnly, DumpLater)
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		var refusal error
		Watched(w.Node, func(_ *simtest.Process, c simtest.Call) error {
			if c.Op == "Rename" && strings.HasPrefix(c.Name, "new-") {
				_, refusal = w.Attempt(Task("repack"))
			}
			return nil
		}, func(p *simtest.Process) (Report, error) { return RunIn(p, UndeleteAt("f", at, "old")) }).ExpectFailures(0)
		if !errors.Is(refusal, syscall.EBUSY) {
			t.Errorf("a repack during the undelete: %v", refusal)
		}
		w.Run(Task("repack"), Task("repack"))
		if _, err := w.Attempt(UndeleteAt("f", at, "late")); !errors.Is(err, syscall.ERANGE) {
			t.Errorf("a time before the oldest dump: %v", err)
		}
		w.Restore(false, Store2).ExpectTexts("old/f", "good", "f", "bad")
		w.ExpectTexts("old/f", "good", "f", "bad")
	})
}

func TestKilledUndeleteOfATimeCanBeRepeated(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		at := ruinTree(w, true)
		tried := map[string]bool{}        // each run tries these again
		for isKilled := true; isKilled; { // each run gets one name further
			var names atomic.Int64
			Watched(w.Node, func(p *simtest.Process, c simtest.Call) error {
				isNew := c.Op == "Link" || c.Op == "Rename" && strings.HasPrefix(c.Name, "new-")
				if c.Op == "Recreate" {
					isNew = !tried[c.Name]
					tried[c.Name] = true
				}
				if isNew && names.Add(1) == 2 {
					p.Kill()
				}
				return nil
			}, func(p *simtest.Process) (Report, error) { return RunIn(p, UndeleteAt("t", at, "old")) })
			isKilled = names.Load() >= 2
		}
		expectOldTree(w.Node, "old/t", true)
	})
}
