// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

func trialRestore(w *World, addresses ...string) *RestoreRun {
	return RestoreInto(w.EmptyVolume("restored"), nil, addresses...)
}

func replaceText(h *Node, name, text string) {
	h.WriteText("tmp", text)
	h.Rename("tmp", name)
}

func TestRestoreIgnoresClocks(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, skew := range Cases([]time.Duration{year, -year}) {
		Simulate(t, func(t *testing.T, w *World) {
			skewed := func(c Command) {
				p := w.Process()
				p.JumpClock(skew)
				if err := FailureOf(RunIn(p, c)); err != nil {
					t.Fatal(err)
				}
			}
			w.EditPolicy(`_every = "`, `_every = "0" # `)
			w.WriteText("first", "1")
			w.WriteText("deleted", "x")
			w.Run(BackUpOnly)
			skewed(DumpLater)
			w.Remove("deleted")
			w.WriteText("second", "2")
			w.Run(BackUpOnly)
			trialRestore(w, Store1).ExpectFailures(0).ExpectNames(".", "deleted first second")

			w.Run(DumpLater)
			w.WriteText("third", "3")
			skewed(BackUpOnly)
			trialRestore(w, Store1).ExpectFailures(0).ExpectNames(".", "first second third")
			w.Remove("third")
			w.Run(Undelete("."))
			w.ExpectNames(".", "deleted first second third")
		})
	}
}

func TestOnlyUncoveredIndexesAreRead(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		w.WriteText("old", "old")
		w.Run(BackUpOnly, DumpLater, Task("repack"))
		covered := w.Store1.Keys(destination.ObjectsPrefix)
		w.WriteText("new", "new")
		w.Run(BackUpOnly)
		want := slices.DeleteFunc(w.Store1.Keys(destination.ObjectsPrefix), func(key string) bool {
			return slices.Contains(covered, key)
		})
		if r := trialRestore(w, Store1).ExpectFailures(0); !slices.Equal(r.Indexes, want) {
			t.Errorf("the restore has read %v, want %v", r.Indexes, want)
		}
		w.Remove("old")
		r := w.WatchUndelete("old", nil).ExpectFailures(0)
		if slices.ContainsFunc(r.Indexes, func(key string) bool { return slices.Contains(covered, key) }) {
			t.Errorf("the undelete has read %v", r.Indexes)
		}

		// The search for what a new file may have replaced fetches no cold object with live files.
		w.Run(BackUpOnly)
		w.Lagging()
		w.WriteText("pending", "x")
		w.Run(RunOnce, Task("repack"))
		w.Store2.Set(simtest.Condition{Cold: time.Hour})
		if r := trialRestore(w, Store2).ExpectFailures(1); len(r.Indexes) > 0 {
			t.Errorf("the restore has asked for %v", r.Indexes)
		}
	})
}

func TestRestoreReadsObjectsThatOldDumpsMayLack(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("a", "a")
		w.WriteText("b", "b")
		w.Run(BackUpOnly, DumpLater)
		RewriteDump(t, w.Store1, func(d *StoredDump) { // it ran while the copies were recorded
			d.AsRelease02()
			d.Entry("b").Copies = nil
			for id := range d.Live["copy1"] {
				d.Live["copy1"][id] /= 2
			}
		})
		trialRestore(w, Store1).ExpectFailures(0).ExpectTexts("a", "a", "b", "b")
		for _, want := range []int{1, 0} {
			w.WriteText("scratch", "")
			w.Remove("scratch")
			w.Run(DumpLater)
			RewriteDump(t, w.Store1, (*StoredDump).AsRelease02)
			if r := trialRestore(w, Store1).ExpectFailures(0); len(r.Indexes) != want {
				t.Errorf("the restore has read %v, want %d objects", r.Indexes, want)
			}
		}
	})
}

func TestRestorePassesOverDamagedDumps(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range []string{"a", "b", "c"} {
			w.WriteText(name, name)
			w.Run(BackUpOnly, DumpLater)
		}
		keys := w.Store1.Keys(destination.DumpsPrefix)
		w.Store1.SetBytes(keys[2], []byte("{}"))
		w.Store1.SetBytes(keys[5], w.Store1.Bytes(keys[5])[:50])
		r := trialRestore(w, Store1).ExpectFailures(0)
		r.ExpectNames(".", "a b c")
		r.ExpectLogged("cannot read a dump", "is not the summary")

		r = RestoreInto(w.EmptyVolume("other"), func(_ *simtest.Process, c simtest.Call) error {
			if c.Name == keys[0] {
				return syscall.ECONNREFUSED
			}
			return nil
		}, Store1)
		if r.Err == nil {
			t.Error("a destination that does not answer counts as a damaged dump")
		}

		// The objects are those of the first volume, so they do not replace the dump of the second.
		w.Restore(true, Store2)
		keys = w.Store2.Keys(destination.DumpsPrefix)
		w.Store2.SetBytes(keys[len(keys)-1], nil)
		trialRestore(w, Store2).ExpectFailures(1)
	})
}

func TestRestoreFindsLastOwner(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("old", "old")
		w.Run(BackUpOnly, DumpLater)
		second := w.EmptyVolume("second")
		second.Mount.JumpClock(-1000 * time.Hour)
		if err := FailureOf(second.TryRestore(true, Store2)); err != nil {
			t.Fatal(err)
		}
		second.Mkdir("new")
		_, _ = second.Attempt(DumpLater) // fails for copy1, which the first volume still owns
		trialRestore(w, Store2, Store1).ExpectFailures(0).ExpectNames(".", "new old")

		// A destination that the second volume has set up does not know the first.
		second.EditPolicy(Store1, "/store3", Store2, "/store4")
		p := second.Process()
		if _, err := Initialize(p.Ctx, p.Env, nil, false); err != nil {
			t.Fatal(err)
		}
		second.ExpectFailure(DumpLater, "copies are gone")
		trialRestore(w, Store1, "/store4").ExpectFailures(0).ExpectNames(".", "new old")

		w.Restore(true, Store1)
		r := trialRestore(w, Store1, Store2)
		if r.Err == nil || !strings.Contains(r.Err.Error(), "name only those of one") {
			t.Errorf("a restore from two volumes that have the same ancestor: %v", r.Err)
		}
	})
}

func TestEntriesOfOneCommitAreOrderedByVersion(t *testing.T) {
	older := &container.Entry{Ino: 5, Seq: 7, Version: 1, Seen: 9}
	newer := &container.Entry{Ino: 5, Seq: 7, Version: 2, Seen: 1}
	if catalog.NewestFirst(newer, older) >= 0 {
		t.Error("the clock counts more than the data version")
	}
}

func TestRestoreGivesOlderContentsTheirTime(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "old")
		old := w.Stat("f")
		w.Run(BackUpOnly)
		w.Lagging()
		w.WriteText("f", "newer")
		w.Run(RunOnce, DumpLater)
		for range 2 {
			r := trialRestore(w, Store2).ExpectFailures(0)
			if st := r.Stat("f"); st.Mtime != old.Mtime || st.Size != old.Size {
				t.Errorf("mtime %v and size %d, want %v and %d", st.Mtime, st.Size, old.Mtime, old.Size)
			}
			r.ExpectLogged("older contents", "path=f")
			r.ExpectTexts("f", "old")
			RewriteDump(t, w.Store2, func(d *StoredDump) {
				covered := d.Covered // so that the index is read only for the mtime
				d.AsRelease02()
				d.Covered = covered
			})
		}
	})
}

func TestRestoreLeavesOutCopiesThatDissent(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "data")
		w.Run(BackUpOnly, DumpLater)
		dissent := func(d *StoredDump) {
			e := d.Entry("f")
			e.Seq += 100
			for i := range e.Copies {
				if c := &e.Copies[i]; c.Destination == "copy1" {
					c.Object, c.Sum = "20000101-000000-000000-a", c.Sum+1
				}
			}
		}
		RewriteDump(t, w.Store2, dissent)
		trialRestore(w, Store2).ExpectFailures(1).ExpectNames(".", "")
	})
}

func TestRestoreBringsBackPredecessors(t *testing.T) {
	testenv.Slow(t)
	for _, dumpsBefore := range []int{0, 1} {
		Simulate(t, func(t *testing.T, w *World) {
			for _, name := range []string{"d/twice", "d/linked", "d/pair", "d/program", "d/deleted"} {
				w.WriteText(name, "old "+name)
			}
			w.Link("d/linked", "d/kept")
			w.Link("d/pair", "d/pair2")
			w.Chmod("d/program", 0o4755)
			old := w.Stat("d/linked")
			w.Run(BackUpOnly)
			for range dumpsBefore {
				w.Run(DumpLater)
			}
			replaceText(w.Node, "d/twice", "last copied")
			w.Run(BackUpOnly)
			w.Lagging()
			w.Remove("d/deleted")
			for round := range 2 {
				for _, name := range []string{"d/twice", "d/linked", "d/pair", "d/pair2", "d/program"} {
					replaceText(w.Node, name, fmt.Sprint("new ", round))
				}
				w.Run(RunOnce, DumpLater)
			}
			w.WriteText("d/fresh", "never copied")
			w.Rename("d", "e")
			w.Run(RunOnce, DumpLater)

			h := w.EmptyVolume("restored")
			for range 2 {
				r := RestoreInto(h, nil, Store2).ExpectFailures(1)
				r.ExpectLogged("no copy of its data", "e/fresh")
				r.ExpectLogged("it was replaced", "e/twice")
			}
			h.ExpectNames(".", "e")
			h.ExpectNames("e", "kept linked pair pair2 program twice")
			h.ExpectTexts("e/twice", "last copied", "e/linked", "old d/linked", "e/pair2", "old d/pair")
			h.ExpectAccess("e/program", 0o755, 0, 0)
			if st := h.Stat("e/linked"); st.Mtime != old.Mtime || st.Nlink != 1 || h.Stat("e/pair").Nlink != 2 {
				t.Errorf("the predecessor has the mtime %v and %d links", st.Mtime, st.Nlink)
			}
		})
	}
}

func TestRestoreBringsBackFilesOfReplacedDirectories(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.As(1, 1).Write("d/own", []byte("old"))
		w.As(2, 2).Write("d/other", []byte("old"))
		w.Run(BackUpOnly)
		w.Lagging()
		w.As(1, 1).Write("new/own", []byte("new"))
		w.As(1, 1).Write("new/other", []byte("new"))
		w.Remove("d")
		w.Rename("new", "d")
		w.Run(RunOnce, DumpLater)
		r := trialRestore(w, Store2).ExpectFailures(1)
		r.ExpectNames("d", "own")
		r.ExpectAccess("d/own", 0o600, 1, 1)
		r.ExpectTexts("d/own", "old")
	})
}

func TestRestoreTakesUnreadableInodesFromEarlier(t *testing.T) {
	testenv.Slow(t)
	for _, isFirstRelease := range []bool{false, true} {
		Simulate(t, func(t *testing.T, w *World) {
			for _, name := range []string{"long gone", "dir/dumped", "deleted"} {
				w.WriteText(name, name)
			}
			w.Run(BackUpOnly)
			w.Remove("long gone")
			w.Run(DumpLater)
			w.WriteText("dir/copied", "copied")
			w.Run(BackUpOnly)
			w.Remove("deleted")
			w.Chmod("dir", 0o750)
			w.Run(BackUpOnly)
			for range 2 {
				w.Rename("dir/copied", "dir/tmp")
				w.Rename("dir/tmp", "dir/copied")
				w.Run(DumpLater)
				RewriteDump(t, w.Store1, func(d *StoredDump) {
					inos := []format.Ino{d.Drop("dir").Ino, d.Drop("dir/dumped").Ino, d.Drop("dir/copied").Ino}
					for _, ino := range slices.Sorted(slices.Values(inos)) {
						d.AddUnreadable(ino, ino)
					}
					if isFirstRelease {
						d.AsRelease02()
					}
				})
			}
			r := trialRestore(w, Store1).ExpectFailures(0)
			r.ExpectNames(".", map[bool]string{false: "dir", true: "deleted dir"}[isFirstRelease])
			r.ExpectAccess("dir", 0o750, 0, 0)
			r.ExpectTexts("dir/dumped", "dir/dumped", "dir/copied", "copied")
		})
	}
}

func TestNoEntrySpoilsRestore(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range strings.Fields("good xattr acl line a/b/f bare/f dots state twin twin2") {
			w.WriteText(name, name)
		}
		w.Truncate("huge", 1<<63-1)
		w.As(7, 7).Mkdir("lost+found")
		w.Run(BackUpOnly, DumpLater)
		w.Chmod("good", 0o640)
		w.Run(DumpLater)
		RewriteDump(t, w.Store1, func(d *StoredDump) {
			for _, e := range d.Lines {
				e.Seq++ // newer than the indexes
			}
			d.Entry("xattr").Xattrs = []container.Xattr{{Name: "odd.name"}, {Name: "user.kept", Value: []byte("1")}}
			d.Entry("acl").Xattrs = []container.Xattr{{Name: "system.posix_acl_access", Value: []byte("bad")}}
			d.Extra = []string{fmt.Sprintf(`{"ino":%d,"mode":"x"}`, d.Drop("line").Ino)}
			d.Entry("a").Links[0].Dir = d.Entry("a/b").Ino
			d.Drop("bare")
			d.Entry("dots").Links[0].Path = ".."
			d.Entry("state").Links[0].Path = container.Dir
			d.Entry("twin2").Links[0].Path = "twin"
			d.Lines = append(d.Lines, &container.Entry{Ino: 1 << 40, Seq: d.Seq, Mode: syscall.S_IFLNK,
				Links: []container.Link{{Dir: format.RootIno, Path: "no target"}}})
			d.Policy = "not a policy"
		})
		h := w.EmptyVolume("restored")
		RestoreInto(h, nil, Store1).ExpectFailures(4).ExpectLogged("belongs to root", "path=bare")
		RestoreInto(h, nil, Store1).ExpectFailures(2)
		h.ExpectNames(".", "acl bare good huge line lost+found lost+found.1 twin xattr")
		h.ExpectNames("lost+found", "")
		h.ExpectAccess("acl", 0o600, 0, 0)
		h.ExpectAccess("bare", 0o700, 0, 0)
		lost := func(old, name string) string { return fmt.Sprint("lost+found.1/", w.Stat(old).Ino, "/", name) }
		for _, name := range []string{
			lost("a/b", "b/a"), lost("a/b", "b/f"), lost("dots", "unnamed"), lost("state", container.Dir),
		} {
			if !h.Exists(name) {
				t.Errorf("%s is missing", name)
			}
		}
		if len(h.List("lost+found.1")) != 4 || h.Xattrs("xattr")["user.kept"] != "1" || h.Stat("huge").Size != 1<<63-1 {
			t.Errorf("a twin, an xattr or a size is lost: %v", h.List("lost+found.1"))
		}
	})
}

func TestResumedRestoreAvoidsStrangers(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Chmod(".", 0o1777)
		w.As(1, 1).Write("private/f", []byte("secret"))
		w.As(1, 1).Write("linked/f", []byte("secret"))
		w.Run(BackUpOnly)
		h := w.EmptyVolume("restored")
		RestoreInto(h, func(p *simtest.Process, c simtest.Call) error {
			if c.Op == "Recreate" && (c.Name == "private" || c.Name == "linked") {
				p.Kill()
			}
			return nil
		}, Store1)
		h.As(2, 2).Mkdir("private")
		h.As(2, 2).Symlink("private", "linked")
		RestoreInto(h, nil, Store1).ExpectFailures(0).ExpectNames("private", "")
		h.ExpectAccess("lost+found", 0o700, 0, 0)
		h.ExpectTexts(fmt.Sprint("lost+found/", w.Stat("private").Ino, "/private/f"), "secret")
	})
}

func TestHolesSurviveRestoreAndUndelete(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := Contents("image", format.SmallSize)
		for _, name := range []string{"image", "retained"} {
			w.WriteAt(name, data, 1<<30)
			w.Truncate(name, 1<<40)
		}
		w.Link("retained", "second name")
		w.Do("retained", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.SetAttrX(c, ino, &format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention})
		})
		w.Run(BackUpOnly)
		restored := w.Restore(false, Store1)
		w.Remove("image")
		w.Run(Undelete("image"))
		for _, h := range []*Node{restored, w.Node} {
			h.Run(Stage("."))
			for _, name := range []string{"image", "second name"} {
				st := h.Stat(name)
				if st.Online != format.SmallSize || st.Offline != 0 || st.Size != 1<<40 ||
					st.Retention != (name != "image") || !bytes.Equal(h.ReadAt(name, 1<<30, format.SmallSize), data) {
					t.Errorf("%s on %s: %+v", name, h.Name, st)
				}
			}
		}
	})
}

func TestRestoreDropsStoredPasswords(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Run(DumpLater)
		RewriteDump(t, w.Store1, func(d *StoredDump) {
			d.Policy = strings.Replace(d.Policy, Store2, "s3://kim:hunter2@bucket/archive", 1)
		})
		r := trialRestore(w, Store1).ExpectFailures(0)
		text := string(r.Read(simtest.PolicyFile))
		if strings.Contains(text+r.Log, "hunter2") || !strings.Contains(text, "bucket") {
			t.Errorf("the policy is:\n%s", text)
		}
	})
}
