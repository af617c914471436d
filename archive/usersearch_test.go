// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"strings"
	"testing"
	"time"

	"scoutfs/archive/users"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/volume"
)

func TestUserLearnsNothingOfOthers(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Give(0, 0o1777, "all/")
		w.Give(2, 0o700, "all/secret1/", "all/secret2/")
		w.Give(2, 0o711, "all/secret3/")
		w.Give(2, 0o755, "all/secret4/", "all/secret5", "all/secret6", "all/secret7/")
		hidden := []string{"all/secret1/f", "all/secret2/f", "all/secret3/f"}
		w.Give(1, 0o644, append(hidden, "all/mine")...)
		w.Link("all/mine", "all/secret1/link")
		at := w.BackUpAndRemove(append(hidden, "all/mine", "all/secret1/link", "all/secret2", "all/secret4",
			"all/secret5")...)
		for path, other := range map[string]string{
			"all/secret1/f": "all/secret1/none", "all/secret2/f": "all/none/f", "all/secret4": "all/none",
			"all/secret5": "all/none", "all/secret6": "all/none",
		} {
			all := func(path string) string {
				return strings.ReplaceAll(w.Ask(users.OpVersions, path, NoTime, "")+
					w.Ask(users.OpUndelete, path, NoTime, "")+
					w.Ask(users.OpUndelete, path, at, "")+w.Ask(users.OpUndelete, path, at, "all/out"), path, "PATH")
			}
			if got, want := all(path), all(other); got != want || w.Exists("all/out") {
				t.Errorf("%s:\n%s\nwant\n%s", path, got, want)
			}
		}
		w.ExpectAnswer(w.Ask(users.OpVersions, "all/mine", NoTime, ""), "files=1 failed=0", "/view/all/mine")
		w.ExpectAnswer(w.Ask(users.OpUndelete, ".", at, "all/out"), "files=1 failed=0 [/view/all/out/all/mine]")
		w.ExpectAnswer(w.Ask(users.OpUndelete, ".", NoTime, ""), "files=1 failed=0 [/view/all/mine]")
		if st := w.Stat("all/out/all"); st.UID != 1 || st.Mode&0o7777 != 0o700 || len(w.List("all/out/all")) != 1 {
			t.Errorf("the copy of the shared directory: %+v", st)
		}
		for _, bad := range []string{"", "/all", "../all", "all/../all"} {
			w.ExpectAnswer(w.Ask(users.OpUndelete, bad, NoTime, ""), "no path in the volume")
		}
		w.Store2.Set(simtest.Condition{Down: true})
		w.ExpectAnswer(w.Ask(users.OpVersions, "all/mine", NoTime, ""), "failed=1", "tell the administrator")
		w.StartAgent()
		w.ExpectData("all/mine", Contents("all/mine", 1000))
	})
}

func TestUserGetsNoContentsOfAnEarlierOwner(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Give(1, 0o755, "home/")
		w.Give(2, 0o600, "home/f")
		w.Run(RunNow)
		w.Write("home/f", []byte("harmless"))
		w.Chown("home/f", 1, 1)
		w.Run(Task("dump"))
		w.Remove("home/f")
		time.Sleep(time.Second)
		w.ExpectAnswer(w.Ask(users.OpVersions, "home/f", NoTime, ""), "files=0")
		w.ExpectAnswer(w.Ask(users.OpUndelete, "home", NoTime, ""), "files=0 failed=1")
		w.ExpectAnswer(w.Ask(users.OpUndelete, "home", time.Now(), ""), "files=0 failed=1")
	})
}

func TestUserUndeletesOnlyWhatItCouldMake(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Give(1, 0o2755, "home/", "home/d/")
		w.Give(2, 0o755, "closed/", "home/theirs/")
		w.Give(1, 0o644, "closed/f", "home/theirs/f", "home/d/f", "home/q1", "home/q2")
		w.Link("home/d/f", "closed/link")
		w.Chown("home/d/f", 1, 77)
		w.Chmod("home/d/f", 0o6755)
		for _, name := range []string{"user.a", "trusted.a", "scoutfs.hide.a"} {
			w.SetXattr("home/d/f", name, "1")
		}
		at := w.BackUpAndRemove("closed/f", "closed/link", "home/theirs/f", "home/theirs", "home/d/f", "home/d")
		w.ExpectAnswer(w.Ask(users.OpUndelete, "home/d", NoTime, ""), "files=2 failed=0", "old group", "set-user-id")
		st, xattrs := w.Stat("home/d/f"), w.Xattrs("home/d/f")
		if st.GID != 1 || st.Mode&0o7777 != 0o700 || w.Stat("home/d").Mode&0o7777 != 0o2755 ||
			xattrs["user.a"] != "1" || xattrs["trusted.a"]+xattrs["scoutfs.hide.a"] != "" {
			t.Errorf("%+v %v", st, xattrs)
		}
		for _, when := range []time.Time{NoTime, at} {
			w.ExpectAnswer(w.Ask(users.OpUndelete, ".", when, ""), "permission denied", "belonged to another user")
		}
		w.ExpectAnswer(w.Ask(users.OpUndelete, "home", at, "closed/new"), "files=0", "permission denied")
		if len(w.List("closed")) > 0 || w.Exists("home/theirs") {
			t.Errorf("the user has made %v or a directory of another user", w.List("closed"))
		}
		w.Do(".", func(v *volume.Volume, c *volume.Caller, _ format.Ino) error {
			return v.AddQuotaRule(c, format.QuotaRule{
				NameVal: [3]uint64{7702, 2}, NameSource: [3]uint8{2: format.QuotaUID},
				Limit: 3000, Op: format.QuotaOpData,
			})
		})
		w.ExpectAnswer(w.Ask(users.OpUndelete, "home", at, "home/old"), "failed=1", "quota exceeded")
	})
}

// TestRepackOvertakesUser: the undelete has seen its flag, and is about to give the file its name.
func TestRepackOvertakesUser(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Give(1, 0o755, "home/", "home/f")
		w.BackUpAndRemove("home/f")
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		p := w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "Rename" {
				w.Run(Task("repack"), Task("repack"))
			}
			return do()
		})
		err := FailureOf(RunIn(p, SearchBy(1, users.OpUndelete, "home", NoTime, "", new(SearchResult))))
		if err == nil || w.Exists("home/f") {
			t.Errorf("a file without copies has appeared: %v", err)
		}
	})
}
