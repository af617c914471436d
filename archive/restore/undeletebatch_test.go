// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/users"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/volume"
)

// undeletesAt returns an undelete of root and one of user 1.
func undeletesAt(name string, at time.Time, to string) []Command {
	return []Command{UndeleteAt(name, at, to+"0"), SearchBy(1, users.OpUndelete, name, at, to+"1", new(SearchResult))}
}

// TestRequestsOfUndelete compares a tree with one that has 10 more directories of two files.
func TestRequestsOfUndelete(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Give(1, 0o755, "home/", "home/3/", "home/13/")
		for _, dirs := range []int{3, 13} {
			for i := range dirs {
				d := fmt.Sprintf("home/%d/%d/", dirs, i)
				w.Give(1, 0o755, d, d+"a", d+"b")
			}
		}
		at := w.BackUpAndRemove()
		// A user must be able to list each old directory, and must still own each new one.
		for who, want := range []map[string]int{
			{"SetTimes": 10}, {"SetTimes": 10, "Stat": 30, "GetXattr": 10, "Names": 10},
		} {
			count := func(top, to string) *requestCounts {
				counts := newRequestCounts()
				Watched(w.Node, counts.count, func(p *simtest.Process) (Report, error) {
					return RunIn(p, undeletesAt(top, at, to)[who])
				}).ExpectFailures(0)
				return counts
			}
			small, large := count("home/3", "home/small"), count("home/13", "home/large")
			if got := large.growth(small); !maps.Equal(got, want) {
				t.Errorf("user %d needs %v more for the larger tree", who, got)
			}
		}
	})
}

func TestBatchesUndeleteWhatSingleCallsDo(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		names := append(writeKinds(w), "d/own", "d/own/a", "d/own/trusted", "d/own/project", "d/own/setuid")
		w.Give(1, 0o755, "home/", "d/own/", "d/own/a", "d/own/trusted", "d/own/project")
		w.Give(1, 0o4755, "d/own/setuid")
		w.SetXattr("d/own/trusted", "trusted.a", "1")
		w.Do("d/own/project", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.SetAttrX(c, ino, &format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: 7})
		})
		at := w.BackUpAndRemove()
		for who := range 2 {
			w.Run(undeletesAt("d", at, "home/new")[who])
			Watched(w.Node, withoutBatches, func(p *simtest.Process) (Report, error) {
				return RunIn(p, undeletesAt("d", at, "home/old")[who])
			}).ExpectFailures(0)
			describe := func(top, name string) string {
				if path := fmt.Sprint(top, who, "/", name); who == 0 || w.Stat(name).UID == 1 {
					return describeRestored(w.Node, path)
				}
				return ""
			}
			for _, name := range names {
				if got, want := describe("home/new", name), describe("home/old", name); got != want {
					t.Errorf("user %d, %s:\n%s, want\n%s", who, name, got, want)
				}
			}
		}
	})
}

// TestBatchOfUserKeepsLimits: the file that exists must not use up the quota.
func TestBatchOfUserKeepsLimits(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Give(2, 0o755, "closed/")
		w.Give(1, 0o755, "home/", "home/a", "closed/f", "home/b", "home/c", "home/d", "home/e")
		at := w.BackUpAndRemove("home/a", "closed/f", "home/c", "home/d", "home/e")
		w.Do(".", func(v *volume.Volume, c *volume.Caller, _ format.Ino) error {
			return v.AddQuotaRule(c, format.QuotaRule{
				NameVal: [3]uint64{7702, 2}, NameSource: [3]uint8{2: format.QuotaUID},
				Limit: 3000, Op: format.QuotaOpData,
			})
		})
		w.ExpectAnswer(w.Ask(users.OpUndelete, ".", at, ""), "failed=2 [/view/home/a /view/home/c /view/home/d]",
			"permission denied", "quota exceeded")
	})
}

// TestRepackOvertakesBatch: the request is on its way when the repack deletes the copies.
func TestRepackOvertakesBatch(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Give(1, 0o755, "home/", "home/f")
		w.Run(RunNow)
		w.Give(1, 0o755, "home/g")
		w.BackUpAndRemove("home/f", "home/g")
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		p := w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "Recreate" {
				w.Run(Task("repack"), Task("repack"))
			}
			return do()
		})
		err := FailureOf(RunIn(p, SearchBy(1, users.OpUndelete, "home", NoTime, "", new(SearchResult))))
		if err == nil || len(w.List("home")) != 1 {
			t.Errorf("a file without copies has appeared: %v, %v", w.List("home"), err)
		}
	})
}

// TestUndeleteMakesDirectoriesInBatches has a file that took the name of an older directory.
func TestUndeleteMakesDirectoriesInBatches(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Give(1, 0o755, "top/", "top/name/", "top/name/old")
		w.BackUpAndRemove("top/name/old", "top/name")
		names := []string{"top", "top/name"}
		w.Give(1, 0o755, "top/name")
		for i := range 10 {
			d := fmt.Sprint("top/", i)
			w.Give(1, 0o750, d+"/", d+"/sub/", d+"/sub/f")
			names = append(names, d, d+"/sub", d+"/sub/f")
		}
		before := w.Stat("top/3/sub")
		slices.Reverse(names)
		w.BackUpAndRemove(names...)
		counts := newRequestCounts()
		Watched(w.Node, counts.count, func(p *simtest.Process) (Report, error) { return RunIn(p, Undelete("top")) })
		if counts.of["Recreate"] != 4 || counts.of["Rename"] != 1 { // three levels of directories, and the files
			t.Errorf("the undelete has sent %v", counts.of)
		}
		w.ExpectState(Released, "top/name")
		if got := w.Stat("top/3/sub"); got.Mode != before.Mode || got.UID != 1 || got.Mtime != before.Mtime {
			t.Errorf("the directory was %+v, and is %+v", before, got)
		}
		// The marks let the next undelete find the directories under another name.
		w.Remove("top/3/sub/f")
		w.Rename("top/3", "top/moved")
		w.Run(Undelete("top/moved"))
		w.ExpectState(Released, "top/moved/sub/f")
	})
}

// TestUndeleteAsksForGroups deletes every other file, and keeps the inode of one that is open.
func TestUndeleteAsksForGroups(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.Mkdir("d")
		var deleted []string
		inos := make(map[format.Ino]bool)
		for i := range 100 {
			name := fmt.Sprint("d/", i)
			w.WriteText(name, name)
			inos[w.Stat(name).Ino] = true
			if i%2 == 1 {
				deleted = append(deleted, name)
			}
		}
		w.Do("d/99", func(v *volume.Volume, _ *volume.Caller, ino format.Ino) error {
			v.OpenUncached(ino, true)
			return nil
		})
		w.BackUpAndRemove(deleted...)
		counts := newRequestCounts()
		Watched(w.Node, func(p *simtest.Process, c simtest.Call) error {
			if c.Op == "Allocated" || c.Op == "Stat" && inos[c.Ino] {
				return counts.count(p, c)
			}
			return nil
		}, func(p *simtest.Process) (Report, error) { return RunIn(p, Undelete("d")) }).ExpectFailures(0)
		want := map[string]int{"Stat": 33, "Allocated": 1}
		if !maps.Equal(counts.of, want) || len(w.List("d")) != 100 {
			t.Errorf("%v bring back %v", counts.of, w.List("d"))
		}
	})
}
