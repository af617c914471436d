// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/archive/sealed"
	"scoutfs/client/quota"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestBackupCompletesDestinations(t *testing.T) {
	for name, mishap := range NamedCases(map[string]func(w *World){
		"replaced": func(w *World) {
			RemoveKeys("")(w.Store1)
			if err := w.TryInit(false); err != nil {
				w.T.Fatal(err)
			}
			w.ExpectFaults("archive_no_agent", "archive_dump_overdue*in copy1 yet")
		},
		"no objects": func(w *World) { RemoveKeys(destination.ObjectsPrefix)(w.Store1) },
		"empty dump": func(w *World) { EmptyKeys(destination.DumpsPrefix)(w.Store1) },
		"new policy": func(w *World) {
			w.EditPolicy("low = 80", "low = 70")
			w.ExpectFaults("archive_no_agent", "archive_dump_overdue*copy1, copy2")
		},
		"deleted before its copy": func(w *World) {
			w.WriteText("brief", "data")
			w.Run(Task("dump"))
			w.Remove("brief")
		},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.EditPolicy("high = 85", "high = 86")
				w.WriteText("f", "data")
				w.Run(RunNow)
				w.As(7, 8).Write("home/empty", nil)
				w.Chmod("home", 0o750)
				w.Symlink("empty", "home/link")
				w.Run(RunNow)
				if n := DumpCount(w.Store1); n != 1 {
					t.Errorf("two backups have written %d dumps", n)
				}
				mishap(w)
				w.Attempt(Task("verify"))
				w.Run(RunNow)
				w.ExpectFaults("archive_no_agent")
				h := w.Restore(false, Store1)
				h.ExpectNames("home", "empty link")
				h.ExpectAccess("home", 0o750, 7, 8)
				h.ExpectTexts("f", "data", policyPath, string(w.Read(policyPath)))
			})
		})
	}
}

func TestBackupReplacesCopiesLostMeanwhile(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store1.Rot(w.ArchiveAlone("f", 100))
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Put" && c.Store == Store1 && strings.HasPrefix(c.Name, destination.GuidesPrefix) {
				w.Attempt(Task("verify"))
			}
			return do()
		})
		if r, err := RunIn(p, RunNow); FailureOf(r, err) != nil || r.Bytes != 100 {
			t.Errorf("the backup gives %+v, %v", r, err)
		}
		w.ExpectState(Releasable, "f")
	})
}

func TestOlderPolicyIsNotDumpedAgain(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			w.EditPolicy("high = 85", "high = 86")
			w.Run(RunNow)
			return RunOnce(ctx, a)
		})
		w.Restore(false, Store1).ExpectData(policyPath, w.Read(policyPath))
	})
}

func TestFullVolumeIsNoFullDestination(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "SetXattr" && strings.Contains(c.Name, ".dumped.") {
				return syscall.ENOSPC
			}
			return do()
		})
		if r, _ := RunIn(p, Task("repack")); r.Failed == 0 || strings.Contains(r.Error, "too full") {
			t.Errorf("the repack gives %+v", r)
		}
	})
}

func TestKilledDumpLeavesRefillIncomplete(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("f", 100)
		RemoveKeys("")(w.Store1)
		if err := w.TryInit(false); err != nil {
			t.Fatal(err)
		}
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "SetHidden" && strings.Contains(c.Name, ".damaged.") {
				p.Kill()
			}
			return do()
		})
		_, _ = RunIn(p, Task("dump"))
		w.ExpectFaults("archive_no_agent", "archive_dump_overdue*copy1")
	})
}

func TestAgentDumpsNewPolicy(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Run(RunNow)
		FillUp(w.Store2, 0)
		w.EditPolicy("high = 85", "high = 86")
		w.ExpectFailure(RunNow, "copy2")
		w.ExpectFailure(RunNow, "copy2")
		w.StartAgent()
		time.Sleep(time.Minute)
		if n := DumpCount(w.Store1); n != 2 {
			t.Errorf("a full destination has caused %d dumps in another one", n)
		}
		w.Store2.Set(simtest.Condition{})
		w.AwaitFaults(2 * time.Minute)
		w.Restore(false, Store2).ExpectData(policyPath, w.Read(policyPath))
	})
}

func TestRestoreBringsBackLimits(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.WriteText("lab/sub/a", "a")
		w.Symlink("a", "lab/sub/link")
		w.Run(RunNow)
		tree := quota.Tree{Volume: w.Process().Env.Projects, Dir: w.Stat("lab").Ino}
		limits := quota.Change{Bytes: new(uint64(1 << 20)), Inodes: new(uint64(2)), Total: new(uint64(2 << 20))}
		if err := tree.Set(limits); err != nil {
			t.Fatal(err)
		}
		w.Run(RunNow)
		want, _ := quota.List(tree.Volume)
		h := w.EmptyVolume("restored")
		p := h.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "CountProject" {
				p.Kill()
			}
			return do()
		})
		if FailureOf(RestoreIn(p.Ctx, p.Env, []string{Store2}, time.Time{}, true)) == nil {
			t.Fatal("the killed restore has succeeded")
		}
		if err := FailureOf(h.TryRestore(true, Store2)); err != nil {
			t.Fatal(err)
		}
		h.ExpectTexts("lab/sub/a", "a")
		if got, err := quota.List(h.Process().Env.Projects); len(got) != 1 || !slices.Equal(got, want) {
			t.Errorf("the projects are %+v, %v; want %+v", got, err, want)
		}
		if h.As(7, 7).Try(func(u simtest.User) { u.Write("lab/more", nil) }) == nil {
			t.Error("the limit refuses nothing")
		}
	})
}

// TestOneErrorStopsNoBackup fails each kind of call for one file and its directory.
func TestOneErrorStopsNoBackup(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("path = 'tmp'\nno_archive = true") // directories then get marks
		w.Run(RunNow)
		for op := range strings.FieldsSeq("FlushPages Peek Attrs Names Xattrs ReadDir ReadOnline SetHidden") {
			for _, errno := range []error{syscall.EDQUOT, syscall.EIO} {
				name := fmt.Sprint(op, " ", errno)
				w.WriteText(name+"/bad", "bad")
				w.WriteText(name+" good", "good")
				inos := []format.Ino{0, w.Stat(name).Ino, w.Stat(name + "/bad").Ino}
				p := w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					if c.Op == op && slices.Contains(inos, c.Ino) {
						return errno
					}
					return do()
				})
				if _, err := RunIn(p, RunNow); err != nil || w.Ls(name+" good").State != Releasable.String() {
					t.Errorf("%s: the backup stops with %v", name, err)
				}
			}
		}
	})
}

func TestAddedDestinationGetsNoClearText(t *testing.T) {
	SimulateSealed(t, func(t *testing.T, w *World, _ *sealed.Ring) {
		w.EditPolicy("[destinations]", "[destinations]\nnas = '"+Store1+"'")
		ExpectErrorText(t, w.TryInit(false), "nas would get clear text")
		w.EditPolicy("[storage]", "[storage]\nnas = { compress = false }")
		ExpectErrorText(t, w.TryInit(false), "nas would get clear text")
		if w.Store1.Bytes(objects.Marker) != nil || len(ReviewClearText(w.PolicyInForce())) != 1 {
			t.Error("the destination is in use, or a check does not warn")
		}
		w.EditPolicy("compress = false", "encrypt = false")
		if err := w.TryInit(false); err != nil {
			t.Fatal(err)
		}
		w.AddRule(`copies = [{ to = "nas" }]`)
		w.ArchiveAlone("f", 100)
		w.EditPolicy("nas = { encrypt = false }", "") // as release 0.3 has allowed
		RemoveKeys("")(w.Store1)
		if err := w.TryInit(false); err != nil {
			t.Fatalf("a lost plain destination: %v", err)
		}
	})
}

func TestFilesLongWithoutCopy(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`copy_within = "1d"`, "")
		w.WriteText("log", "first")
		w.Run(RunNow)
		for range 2 {
			w.Mount.JumpClock(25 * time.Hour)
			w.Append("log", []byte("line"))
			w.Run(RunOnce)
			w.ExpectFaults("archive_no_agent")
		}
		w.Run(BackUpOnly)
		w.ExpectFaults("archive_no_agent")

		w.WriteText("unseen", "by any agent")
		w.Mount.JumpClock(25 * time.Hour)
		w.Run(Task("dump"))
		w.ExpectFaults("archive_no_agent", "archive_copies_late*unseen")
	})
}
