// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// aclFor returns an ACL of mode 750 in which one more user may read and search.
func aclFor(uid uint32) string {
	b := binary.LittleEndian.AppendUint32(nil, 2)
	const none = 1<<32 - 1
	for _, e := range [][3]uint32{{1, 7, none}, {2, 5, uid}, {4, 0, none}, {0x10, 5, none}, {0x20, 0, none}} {
		b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(b, e[0]|e[1]<<16), e[2])
	}
	return string(b)
}

func TestUndeleteRestoresDirectoriesOfAllNames(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		u := w.As(5, 6)
		u.Write("t/a/sub/f", []byte("data"))
		u.Link("t/a/sub/f", "t/b/sub/f")
		w.Chmod("t/b", 0o2750)
		w.SetXattr("t/b/sub", AccessACLName, aclFor(9))
		w.Touch("t/b/sub", time.Unix(1e9, 5))
		w.Run(BackUpOnly)
		w.Remove("t")
		planned := w.UndeleteList("t", true)
		w.ExpectNames(".", "")
		if made := w.UndeleteList("t", false); len(made) != 6 || !slices.Equal(made, planned) {
			t.Errorf("made %v, and the dry run says %v", made, planned)
		}
		w.ExpectAccess("t/b", 0o2750, 5, 6)
		w.ExpectAccess("t/b/sub", 0o750, 5, 6)
		if w.Xattrs("t/b/sub")[AccessACLName] != aclFor(9) || w.Stat("t/b/sub").Mtime != [2]int64{1e9, 5} ||
			w.Stat("t/b/sub/f").Ino != w.Stat("t/a/sub/f").Ino {
			t.Error("an ACL, a time or a link is lost")
		}
		if _, err := w.Attempt(Undelete("t")); !errors.Is(err, syscall.ENOENT) {
			t.Errorf("the second undelete: %v", err)
		}

		w.Run(BackUpOnly)
		w.Remove("t")
		w.Run(Undelete("t/b/sub/f"))
		w.ExpectNames("t", "b")
		w.ExpectAccess("t/b", 0o2750, 5, 6)
		w.ExpectTexts("t/b/sub/f", "data")
	})
}

func TestUndeleteJudgesNewDirectories(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		remake := func(uid, gid, mode uint32) func(string) {
			return func(dir string) { w.As(uid, gid).Mkdir(dir); w.Chmod(dir, mode) }
		}
		withACL := func(dir string) { remake(1, 1, 0o750)(dir); w.SetXattr(dir, AccessACLName, aclFor(2)) }
		cases := map[string]struct {
			mode   uint32
			change func(dir string)
			isUsed bool
		}{
			"same":        {0o750, remake(1, 1, 0o750), true},
			"closed":      {0o750, remake(1, 2, 0o700), true},
			"stranger":    {0o755, remake(2, 1, 0o700), false},
			"open":        {0o700, remake(1, 1, 0o711), false},
			"other group": {0o750, remake(1, 2, 0o750), false},
			"not sticky":  {0o1777, remake(1, 1, 0o777), false},
			"acl":         {0o750, withACL, false},
			"symlink":     {0o755, func(dir string) { w.As(1, 1).Symlink("same", dir) }, false},
		}
		for dir, c := range cases {
			w.As(1, 1).Write(dir+"/sub/f", []byte(dir))
			w.Chmod(dir, c.mode)
		}
		w.Run(BackUpOnly)
		for dir, c := range cases {
			w.Remove(dir)
			c.change(dir)
		}
		r := w.WatchUndelete(".", nil).ExpectFailures(12)
		for dir, c := range cases {
			if w.Exists(dir+"/sub") != c.isUsed {
				t.Errorf("%s: used is %v", dir, !c.isUsed)
			}
		}
		r.ExpectLogged("user 2 has made a directory", "/mnt/stranger/sub/f")
		w.ExpectTexts("same/sub/f", "same")
	})
}

func TestUndeleteFollowsDirectories(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range []string{"home/f", "home/sub/g", "home/sub/h"} {
			w.As(1, 1).Write(name, []byte(name))
		}
		w.Touch("home/sub", time.Unix(1e9, 0))
		w.Run(BackUpOnly)
		w.Remove("home/f")
		w.Remove("home/sub")
		w.Rename("home", "moved")
		w.As(2, 2).Mkdir("home")
		if _, err := w.Attempt(Undelete("home")); !errors.Is(err, syscall.ENOENT) {
			t.Errorf("an undelete in the new directory: %v", err)
		}

		// The directory that the undelete has made moves away during that run, which then dies.
		var files atomic.Int64
		w.WatchUndelete("moved/sub", func(p *simtest.Process, c simtest.Call) error {
			if (c.Op == "Lookup" || c.Op == "Recreate") && (c.Name == "g" || c.Name == "h") {
				if files.Add(1) == 1 {
					w.Rename("moved/sub", "moved/renamed")
					w.As(2, 2).Mkdir("moved/sub")
				} else {
					p.Kill()
				}
			}
			return nil
		})
		if names := w.List("moved/renamed"); len(names) != 1 {
			t.Fatalf("the first run has made %v", names)
		}
		w.WatchUndelete("moved", nil).ExpectFailures(0)
		w.ExpectNames("home", "")
		w.ExpectNames("moved/sub", "")
		w.ExpectTexts("moved/f", "home/f", "moved/renamed/g", "home/sub/g", "moved/renamed/h", "home/sub/h")
		if got := w.Stat("moved/renamed").Mtime; got != [2]int64{1e9, 0} {
			t.Errorf("the directory has the mtime %v", got)
		}
	})
}

func TestUndeleteDropsPrivileges(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for name, mode := range map[string]uint32{"uid": 0o4755, "gid": 0o2755, "caps": 0o755} {
			w.WriteText(name, name)
			w.Chmod(name, mode)
		}
		w.SetXattr("caps", "security.capability", "\x01\x00\x00\x02\x00\x20"+strings.Repeat("\x00", 14))
		w.Run(BackUpOnly)
		restored := w.Restore(false, Store1)
		restored.ExpectAccess("uid", 0o4755, 0, 0)
		says := map[string]string{"uid": "set-user-id", "gid": "set-group-id", "caps": "capabilities"}
		for name := range says {
			w.Remove(name)
		}
		r := w.WatchUndelete(".", nil).ExpectFailures(0)
		for name, text := range says {
			w.ExpectAccess(name, 0o755, 0, 0)
			r.ExpectLogged("without its "+text, "/mnt/"+name)
		}
		if w.Xattrs("caps")["security.capability"] != "" || restored.Xattrs("caps")["security.capability"] == "" {
			t.Error("only a restore should bring capabilities back")
		}
	})
}

func TestUndeleteStopsWhenTakenForDead(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("f", "data")
		w.Run(BackUpOnly)
		w.Remove("f")
		var isRecorded atomic.Bool
		r := w.WatchUndelete("f", func(_ *simtest.Process, c simtest.Call) error {
			if c.Op == "SetHidden" {
				isRecorded.Store(true)
			}
			if c.Op == "Lookup" && c.Name == "exclusive" && isRecorded.Load() {
				return syscall.ENOENT
			}
			return nil
		})
		if !errors.Is(r.Err, syscall.EBUSY) || w.Exists("f") {
			t.Errorf("the undelete goes on although a repack may run: %v", r.Err)
		}
	})
}

func TestUndeleteReportsWhatItLeavesOut(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range []string{"good", "taken", "bare/f", "a/b/f"} {
			w.WriteText(name, name)
		}
		w.Run(BackUpOnly)
		w.WriteText("never copied", "x")
		w.Run(DumpLater, DumpLater)
		w.Store2.Set(simtest.Condition{Down: true})
		RewriteDump(t, w.Store1, func(d *StoredDump) {
			for _, e := range d.Lines {
				e.Seq++
			}
			d.Entry("a").Links[0].Dir = d.Entry("a/b").Ino
			d.Entry("bare/f").Links[0].Dir = 1 << 40
		})
		w.Store1.SetBytes(w.Store1.Keys(destination.DumpsPrefix)[1], []byte("rot"))
		for _, name := range []string{"good", "never copied", "bare", "a"} {
			w.Remove(name)
		}
		replaceText(w.Node, "taken", "new")
		r := w.WatchUndelete(".", nil)
		r.ExpectLogged("cannot search a destination", "copy2")
		r.ExpectLogged("files that only it has are left out", "cannot read a dump")
		r.ExpectLogged("no copy of its data", "never copied")
		r.ExpectLogged("its name is taken", "/mnt/taken")
		w.ExpectTexts("good", "good", "taken", "new")
	})
}

// A chain of directories takes a fixed number of calls for each, and none that climbs the chain.
func TestDeepDirectoriesTakeLinearTime(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const levels, name = 100, "a directory with a name that makes the paths longer than the limit"
		w.Run(BackUpOnly, DumpLater)
		RewriteDump(t, w.Store1, func(d *StoredDump) {
			parent := format.RootIno
			for i := range format.Ino(levels) {
				e := &container.Entry{Ino: 1<<40 + i, Seq: d.Seq, Mode: syscall.S_IFDIR | 0o755, UID: 3, GID: 4}
				path := fmt.Sprint("lost+found/", parent, "/", name)
				e.Links = []container.Link{{Dir: parent, Path: container.Name(path)}}
				if i == levels-2 {
					e.Xattrs = []container.Xattr{{Name: DefaultACLName, Value: []byte(aclFor(9))}}
				}
				d.Lines, parent = append(d.Lines, e), e.Ino
			}
			d.Lines = append(d.Lines, &container.Entry{Ino: 1 << 41, Seq: d.Seq, Mode: syscall.S_IFIFO | 0o600,
				Links: []container.Link{{Dir: parent, Path: "fifo"}}})
		})
		var calls, moves atomic.Int64
		count := func(_ *simtest.Process, c simtest.Call) error {
			calls.Add(1)
			if c.Op == "Rename" && strings.HasPrefix(c.Name, "new-") {
				moves.Add(1)
			}
			return nil
		}
		if n := len(w.UndeleteList(".", true)); n != levels+1 {
			t.Errorf("the dry run finds %d inodes", n)
		}
		singly := func(p *simtest.Process, c simtest.Call) error {
			if err := withoutBatches(p, c); err != nil {
				return err
			}
			return count(p, c)
		}
		for i, run := range []func() *RestoreRun{
			func() *RestoreRun { return RestoreInto(w.EmptyVolume("restored"), count, Store1) }, // it moves nothing
			func() *RestoreRun { return RestoreInto(w.EmptyVolume("old"), singly, Store1) },
			func() *RestoreRun { return w.WatchUndelete(".", singly) },
		} {
			r := run().ExpectFailures(0)
			if n, m := calls.Swap(0), moves.Swap(0); n > 20*levels || m != int64(min(i, 1))*32 {
				t.Errorf("%s: %d calls, and %d inodes were moved", r.Name, n, m)
			}
			last := strings.Repeat(name+"/", levels)
			r.ExpectAccess(last, 0o755, 3, 4)
			if n := r.Stat(last + "fifo").Nlink; n != 1 {
				t.Errorf("the file has %d links", n)
			}
			if got := r.Xattrs(last); got[AccessACLName]+got[DefaultACLName] != "" {
				t.Errorf("the last directory has inherited %v", slices.Collect(maps.Keys(got)))
			}
		}
	})
}
