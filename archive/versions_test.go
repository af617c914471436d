// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/simtest"
)

// moment returns a time between all that has happened and all that follows.
func (h *host) moment() time.Time {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return h.Mount.Now()
}

func undeleteAt(name string, at time.Time, to string) command {
	if to != "" {
		to = mounted(to)
	}
	return func(ctx context.Context, a *Archive) (Report, error) {
		return a.UndeleteAt(ctx, mounted(name), at, to, false, func(string) {})
	}
}

func versions(name string, list *[]*Version) command {
	return func(ctx context.Context, a *Archive) (Report, error) {
		return a.Versions(ctx, mounted(name), func(v *Version) { *list = append(*list, v) })
	}
}

func (h *host) restoreAt(at time.Time, takeOver bool) (Report, error) {
	p := h.Process()
	defer p.Kill()
	return restoreVolume(p.Ctx, p.Env, []string{store1, store2}, at, takeOver)
}

func TestEachListedVersionComesBack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("d/f", "first")
		w.run(backUpOnly, dumpLater)
		w.writeText("d/f", "no dump has this")
		w.run(backUpOnly)
		w.Truncate("d/f", 0)
		w.run(dumpLater) // only a dump has this
		w.writeText("d/draft", "draft")
		w.run(backUpOnly)
		w.writeText("d/draft", "last")
		w.Rename("d/draft", "d/f")
		w.run(backUpOnly)
		w.writeText("d/f", "not copied")
		var list []*Version
		w.run(versions("d/f", &list))
		want := []string{"first", "no dump has this", "", "draft", "last"}
		if len(list) != len(want) || slices.ContainsFunc(list, func(v *Version) bool { return v.IsCurrent }) {
			t.Fatalf("the versions are %v", list)
		}
		for i, v := range list {
			name, to := strings.TrimPrefix(v.Path, mounted(".")+"/"), fmt.Sprint("v", i)
			w.run(undeleteAt(name, v.Time, to))
			w.expectAccess(to, 0o700, 0, 0)
			if made := to + name[1:]; w.Stat(made).Online != 0 || !time.Unix(w.Stat(made).Mtime[0], 0).Equal(
				v.Modified.Truncate(time.Second)) {
				t.Errorf("%s is %+v", made, w.Stat(made))
			}
			w.expectTexts(to+name[1:], want[i])
		}

		w.run(backUpOnly)
		w.Rename("d", "moved")
		list = nil
		w.run(versions("moved/f", &list))
		if len(list) != len(want)+1 || !list[len(want)].IsCurrent {
			t.Errorf("after the rename of the directory, the versions are %v", list)
		}
		w.run(undeleteAt("moved/f", list[0].Time, "by new path"))
		w.expectTexts("by new path/f", "first")
		for name, want := range map[string]error{"moved": syscall.EISDIR, "never": syscall.ENOENT} {
			if _, err := w.try(versions(name, &list)); !errors.Is(err, want) {
				t.Errorf("the versions of %s: %v", name, err)
			}
		}
	})
}

// ruinTree makes the tree t, and lets a bad script change it after the time that it returns.
func (w *world) ruinTree(withDumps bool) time.Time {
	dump := func() {
		w.run(backUpOnly)
		if withDumps {
			w.run(dumpLater)
		}
	}
	for _, name := range strings.Fields("same sub/overwritten renamed sub/deleted left long-gone replaced") {
		w.As(5, 6).Write("t/"+name, []byte(name))
	}
	w.Link("t/sub/deleted", "t/link")
	w.Symlink("same", "t/symlink")
	w.Chmod("t/sub", 0o750)
	w.run(backUpOnly)
	w.Remove("t/long-gone")
	dump()
	w.Rename("t/left", "left")
	w.replaceText("t/replaced", "successor")
	w.As(5, 6).Mkdir("t/empty")
	w.Touch("t/sub", time.Unix(1e9, 0))
	w.run(backUpOnly)
	at := w.moment()
	w.writeText("t/sub/overwritten", "SUB/OVERWRITTEN")
	w.writeText("t/renamed", "encrypted")
	w.Rename("t/renamed", "t/renamed.locked")
	for _, name := range []string{"t/sub/deleted", "t/link", "t/empty"} {
		w.Remove(name)
	}
	w.writeText("t/ransom/note", "pay")
	dump()
	return at
}

func (h *host) expectOldTree(dir string, withDumps bool) {
	h.t.Helper()
	gone := map[bool]string{false: " long-gone"}[withDumps] // only a dump records a deletion
	h.expectNames(dir, "empty link"+gone+" renamed replaced same sub symlink")
	h.expectAccess(dir+"/sub", 0o750, 5, 6)
	if h.Stat(dir+"/link").Ino != h.Stat(dir+"/sub/deleted").Ino || h.Stat(dir + "/sub").Mtime[0] != 1e9 {
		h.t.Errorf("%s has lost a link or a time", dir)
	}
	h.expectTexts(dir+"/sub/overwritten", "sub/overwritten", dir+"/renamed", "renamed", dir+"/same", "same",
		dir+"/replaced", "successor", dir+"/link", "sub/deleted")
}

func TestTreeComesBackAsItWas(t *testing.T) {
	for _, withDumps := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *world) {
			at := w.ruinTree(withDumps)
			objects := w.store1.Keys(destination.ObjectsPrefix)
			w.run(undeleteAt("t", at, "old/copy"), undeleteAt(".", at, "all"))
			if r := w.run(undeleteAt("t", at, "old/copy")); r.Files != 0 || w.Stat("old/copy/t/same").Online != 0 ||
				!slices.Equal(objects, w.store1.Keys(destination.ObjectsPrefix)) {
				t.Errorf("data was moved, or the second run has made %d files", r.Files)
			}
			w.run(backUpOnly, task("verify")) // three files share some copies
			w.expectOldTree("old/copy/t", withDumps)
			w.expectOldTree("all/t", withDumps)

			r, err := w.try(undeleteAt("t", at, ""))
			if err != nil || r.Failed != 1 || !strings.Contains(r.Error, "t/sub/overwritten: another file") {
				t.Errorf("in place: %+v, %v", r, err)
			}
			w.expectTexts("t/sub/overwritten", "SUB/OVERWRITTEN", "t/renamed", "renamed", "t/ransom/note", "pay")
			w.Rename("t", "ruined")
			w.run(undeleteAt("t/sub", at, ""))
			w.expectNames("t", "sub")
			w.Remove("t")
			w.run(undeleteAt("t", at, ""))
			w.expectOldTree("t", withDumps)
			if _, err := w.try(undeleteAt("t/ransom", at, "x")); !errors.Is(err, syscall.ENOENT) || w.Exists("x") {
				t.Errorf("a later directory: %v", err)
			}

			h := w.emptyVolume("restored")
			if _, err := h.restoreAt(at.Add(-time.Hour), true); !errors.Is(err, syscall.ENOENT) {
				t.Errorf("a restore of a time before the archive: %v", err)
			}
			if err := failureOf(h.restoreAt(at, false)); err != nil {
				t.Fatal(err)
			}
			h.expectNames(".", "left lost+found t") // with the file that was replaced
			h.expectOldTree("t", withDumps)
			if _, err := h.restoreAt(time.Time{}, false); !errors.Is(err, syscall.ENOTEMPTY) {
				t.Errorf("a restore of another state into the same volume: %v", err)
			}
		})
	}
}

func TestRestoreGoesBackBeforeATakeOver(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		at := w.ruinTree(true)
		w.restore(true, store1, store2)
		h := w.emptyVolume("second try")
		if err := failureOf(h.restoreAt(at, true)); err != nil {
			t.Fatal(err)
		}
		h.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		h.run(task("repack"))
		h.expectOldTree("t", true)
	})
}

func TestTimeTakesLaterCopiesOfItsData(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("changed", "copied")
		w.run(backUpOnly)
		w.writeText("changed", "never copied")
		w.writeText("pending", "copied later")
		w.run(dumpLater)
		at := w.moment()
		w.writeText("changed", "too new")
		w.run(backUpOnly)
		h := w.emptyVolume("restored")
		if err := failureOf(h.restoreAt(at, false)); err != nil {
			t.Fatal(err)
		}
		h.expectTexts("changed", "copied", "pending", "copied later")
		watched(w.host, nil, func(p *simtest.Process) (Report, error) { return runIn(p, undeleteAt(".", at, "old")) }).
			expectFailures(0).expectLogged("older contents", "old/changed")
		w.expectTexts("old/changed", "copied", "old/pending", "copied later")
	})
}

func TestTimeDuringADump(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "good")
		w.run(backUpOnly, dumpLater)
		at := w.moment()
		w.writeText("f", "bad")
		w.run(backUpOnly, dumpLater)
		for i, edit := range []func(*storedDump){
			func(d *storedDump) { d.asRelease02() },
			func(d *storedDump) { d.End, d.entry("f").Seen = w.Mount.Now(), at.UnixNano() }, // as from a view
		} {
			for _, s := range []*simtest.Store{w.store1, w.store2} {
				rewriteDump(t, s, func(d *storedDump) { d.Start = at; edit(d) })
			}
			h := w.emptyVolume(fmt.Sprint("restored", i))
			if err := failureOf(h.restoreAt(at, false)); err != nil {
				t.Fatal(err)
			}
			w.run(undeleteAt("f", at, fmt.Sprint(i)))
			h.expectTexts("f", "good")
			w.expectTexts(fmt.Sprint(i, "/f"), "good")
		}
	})
}

func TestPathOfATimeComesBeforeThatOfToday(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("name", "file")
		w.writeText("dir/f", "below")
		w.run(backUpOnly)
		at := w.moment()
		w.Remove("name")
		w.Rename("dir", "name")
		w.run(undeleteAt("name", at, "first"))
		w.Rename("name", "new name")
		w.run(undeleteAt("new name", at, "second"))
		w.expectTexts("first/name", "file", "second/new name/f", "below")
	})
}

func TestOldVersionAvoidsStrangers(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.As(1, 1).Write("home/sub/f", []byte("secret"))
		w.Chmod("home/sub/f", 0o4755)
		w.run(backUpOnly)
		at := w.moment()
		w.Rename("home", "moved")
		w.As(2, 2).Mkdir("home")
		for _, name := range []string{"home", "home/sub/f"} {
			if err := failureOf(w.try(undeleteAt(name, at, ""))); !strings.Contains(fmt.Sprint(err), "user 2") {
				t.Errorf("%s: %v", name, err)
			}
		}
		w.expectNames("home", "")
		w.run(undeleteAt("home/sub/f", at, "old"))
		w.expectAccess("old/f", 0o755, 1, 1)
	})
}

func TestRepackKeepsVersionsThatCameBack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "good")
		w.run(backUpOnly)
		at := w.moment()
		w.writeText("f", "bad")
		w.run(backUpOnly, dumpLater)
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		var refusal error
		watched(w.host, func(_ *simtest.Process, c simtest.Call) error {
			if c.Op == "Rename" && strings.HasPrefix(c.Name, "new-") {
				_, refusal = w.try(task("repack"))
			}
			return nil
		}, func(p *simtest.Process) (Report, error) { return runIn(p, undeleteAt("f", at, "old")) }).expectFailures(0)
		if !errors.Is(refusal, syscall.EBUSY) {
			t.Errorf("a repack during the undelete: %v", refusal)
		}
		w.run(task("repack"), task("repack"))
		if _, err := w.try(undeleteAt("f", at, "late")); !errors.Is(err, syscall.ERANGE) {
			t.Errorf("a time before the oldest dump: %v", err)
		}
		w.restore(false, store2).expectTexts("old/f", "good", "f", "bad")
		w.expectTexts("old/f", "good", "f", "bad")
	})
}

func TestKilledUndeleteOfATimeCanBeRepeated(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		at := w.ruinTree(true)
		tried := map[string]bool{}        // each run tries these again
		for isKilled := true; isKilled; { // each run gets one name further
			var names atomic.Int64
			watched(w.host, func(p *simtest.Process, c simtest.Call) error {
				isNew := c.Op == "Link" || c.Op == "Rename" && strings.HasPrefix(c.Name, "new-")
				if c.Op == "Recreate" {
					isNew = !tried[c.Name]
					tried[c.Name] = true
				}
				if isNew && names.Add(1) == 2 {
					p.Kill()
				}
				return nil
			}, func(p *simtest.Process) (Report, error) { return runIn(p, undeleteAt("t", at, "old")) })
			isKilled = names.Load() >= 2
		}
		w.expectOldTree("old/t", true)
	})
}
