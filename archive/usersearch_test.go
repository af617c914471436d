// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"scoutfs/archive/internal/simtest"
	"scoutfs/format"
	"scoutfs/internal/client/users"
	"scoutfs/volume"
)

// searchBy is the search of a user whose only group has the same number.
func searchBy(uid uint32, op, path string, at time.Time, to string, found *userFound) command {
	return func(ctx context.Context, a *Archive) (_ Report, err error) {
		s := &users.Search{Mount: []byte("/view"), Path: []byte(path), At: at, To: []byte(to)}
		*found, err = a.searchAs(ctx, uid, []uint32{uid}, op, s)
		return found.Report, err
	}
}

// ask returns all that user 1 learns from a search.
func (h *host) ask(op, path string, at time.Time, to string) string {
	var f userFound
	_, err := h.try(searchBy(1, op, path, at, to, &f))
	return fmt.Sprintf("files=%d failed=%d %s %v %s %s %v", f.Report.Files, f.Report.Failed, f.Made, f.Versions,
		f.Log, f.Report.Error, err)
}

func (h *host) expectAnswer(got string, parts ...string) {
	h.t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) || strings.Contains(got, "secret") {
			h.t.Errorf("want %q and no secret in: %s", part, got)
		}
	}
}

// give makes files, and directories for names that end with a slash.
func (h *host) give(uid, mode uint32, names ...string) {
	for _, name := range names {
		name, isDir := strings.CutSuffix(name, "/")
		if isDir {
			h.Mkdir(name)
		} else {
			h.Write(name, contents(name, 1000))
		}
		h.Chown(name, uid, uid)
		h.Chmod(name, mode)
	}
}

// backUpAndRemove returns a time at which the archive knew the names.
func (h *host) backUpAndRemove(names ...string) time.Time {
	h.run(runNow, task("dump"))
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	for _, name := range names {
		h.Remove(name)
	}
	return time.Now()
}

var noTime time.Time

func TestUserLearnsNothingOfOthers(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.give(0, 0o1777, "all/")
		w.give(2, 0o700, "all/secret1/", "all/secret2/")
		w.give(2, 0o711, "all/secret3/")
		w.give(2, 0o755, "all/secret4/", "all/secret5", "all/secret6", "all/secret7/")
		hidden := []string{"all/secret1/f", "all/secret2/f", "all/secret3/f"}
		w.give(1, 0o644, append(hidden, "all/mine")...)
		w.Link("all/mine", "all/secret1/link")
		at := w.backUpAndRemove(append(hidden, "all/mine", "all/secret1/link", "all/secret2", "all/secret4",
			"all/secret5")...)
		for path, other := range map[string]string{
			"all/secret1/f": "all/secret1/none", "all/secret2/f": "all/none/f", "all/secret4": "all/none",
			"all/secret5": "all/none", "all/secret6": "all/none",
		} {
			all := func(path string) string {
				return strings.ReplaceAll(w.ask(users.OpVersions, path, noTime, "")+
					w.ask(users.OpUndelete, path, noTime, "")+
					w.ask(users.OpUndelete, path, at, "")+w.ask(users.OpUndelete, path, at, "all/out"), path, "PATH")
			}
			if got, want := all(path), all(other); got != want || w.Exists("all/out") {
				t.Errorf("%s:\n%s\nwant\n%s", path, got, want)
			}
		}
		w.expectAnswer(w.ask(users.OpVersions, "all/mine", noTime, ""), "files=1 failed=0", "/view/all/mine")
		w.expectAnswer(w.ask(users.OpUndelete, ".", at, "all/out"), "files=1 failed=0 [/view/all/out/all/mine]")
		w.expectAnswer(w.ask(users.OpUndelete, ".", noTime, ""), "files=1 failed=0 [/view/all/mine]")
		if st := w.Stat("all/out/all"); st.UID != 1 || st.Mode&0o7777 != 0o700 || len(w.List("all/out/all")) != 1 {
			t.Errorf("the copy of the shared directory: %+v", st)
		}
		for _, bad := range []string{"", "/all", "../all", "all/../all"} {
			w.expectAnswer(w.ask(users.OpUndelete, bad, noTime, ""), "no path in the volume")
		}
		w.store2.Set(simtest.Condition{Down: true})
		w.expectAnswer(w.ask(users.OpVersions, "all/mine", noTime, ""), "failed=1", "tell the administrator")
		w.startAgent()
		w.expectData("all/mine", contents("all/mine", 1000))
	})
}

func TestUserGetsNoContentsOfAnEarlierOwner(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.give(1, 0o755, "home/")
		w.give(2, 0o600, "home/f")
		w.run(runNow)
		w.Write("home/f", []byte("harmless"))
		w.Chown("home/f", 1, 1)
		w.run(task("dump"))
		w.Remove("home/f")
		time.Sleep(time.Second)
		w.expectAnswer(w.ask(users.OpVersions, "home/f", noTime, ""), "files=0")
		w.expectAnswer(w.ask(users.OpUndelete, "home", noTime, ""), "files=0 failed=1")
		w.expectAnswer(w.ask(users.OpUndelete, "home", time.Now(), ""), "files=0 failed=1")
	})
}

func TestUserUndeletesOnlyWhatItCouldMake(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.give(1, 0o2755, "home/", "home/d/")
		w.give(2, 0o755, "closed/", "home/theirs/")
		w.give(1, 0o644, "closed/f", "home/theirs/f", "home/d/f", "home/q1", "home/q2")
		w.Link("home/d/f", "closed/link")
		w.Chown("home/d/f", 1, 77)
		w.Chmod("home/d/f", 0o6755)
		for _, name := range []string{"user.a", "trusted.a", "scoutfs.hide.a"} {
			w.SetXattr("home/d/f", name, "1")
		}
		at := w.backUpAndRemove("closed/f", "closed/link", "home/theirs/f", "home/theirs", "home/d/f", "home/d")
		w.expectAnswer(w.ask(users.OpUndelete, "home/d", noTime, ""), "files=2 failed=0", "old group", "set-user-id")
		st, xattrs := w.Stat("home/d/f"), w.Xattrs("home/d/f")
		if st.GID != 1 || st.Mode&0o7777 != 0o700 || w.Stat("home/d").Mode&0o7777 != 0o2755 ||
			xattrs["user.a"] != "1" || xattrs["trusted.a"]+xattrs["scoutfs.hide.a"] != "" {
			t.Errorf("%+v %v", st, xattrs)
		}
		for _, when := range []time.Time{noTime, at} {
			w.expectAnswer(w.ask(users.OpUndelete, ".", when, ""), "permission denied", "belonged to another user")
		}
		w.expectAnswer(w.ask(users.OpUndelete, "home", at, "closed/new"), "files=0", "permission denied")
		if len(w.List("closed")) > 0 || w.Exists("home/theirs") {
			t.Errorf("the user has made %v or a directory of another user", w.List("closed"))
		}
		w.Do(".", func(v *volume.Volume, c *volume.Caller, _ format.Ino) error {
			return v.AddQuotaRule(c, format.QuotaRule{
				NameVal: [3]uint64{7702, 2}, NameSource: [3]uint8{2: format.QuotaUID},
				Limit: 3000, Op: format.QuotaOpData,
			})
		})
		w.expectAnswer(w.ask(users.OpUndelete, "home", at, "home/old"), "failed=1", "quota exceeded")
	})
}

// TestRepackOvertakesUser: the undelete has seen its flag, and is about to give the file its name.
func TestRepackOvertakesUser(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.give(1, 0o755, "home/", "home/f")
		w.backUpAndRemove("home/f")
		w.EditPolicy(`keep_deleted = "30d"`, `keep_deleted = "0"`)
		p := w.hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "Rename" {
				w.run(task("repack"), task("repack"))
			}
			return do()
		})
		err := failureOf(runIn(p, searchBy(1, users.OpUndelete, "home", noTime, "", new(userFound))))
		if err == nil || w.Exists("home/f") {
			t.Errorf("a file without copies has appeared: %v", err)
		}
	})
}
