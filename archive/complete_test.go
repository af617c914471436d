// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/sealed"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/objects"
	"scoutfs/format"
	"scoutfs/internal/client/quota"
)

func TestBackupCompletesDestinations(t *testing.T) {
	for name, mishap := range map[string]func(w *world){
		"replaced": func(w *world) {
			removeKeys("")(w.store1)
			if err := w.tryInit(false); err != nil {
				w.t.Fatal(err)
			}
			w.expectFaults("archive_no_agent", "archive_dump_overdue*in copy1 yet")
		},
		"no objects": func(w *world) { removeKeys(destination.ObjectsPrefix)(w.store1) },
		"empty dump": func(w *world) { emptyKeys(destination.DumpsPrefix)(w.store1) },
		"new policy": func(w *world) {
			w.EditPolicy("low = 80", "low = 70")
			w.expectFaults("archive_no_agent", "archive_dump_overdue*copy1, copy2")
		},
		"deleted before its copy": func(w *world) {
			w.writeText("brief", "data")
			w.run(task("dump"))
			w.Remove("brief")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.EditPolicy("high = 85", "high = 86")
				w.writeText("f", "data")
				w.run(runNow)
				w.As(7, 8).Write("home/empty", nil)
				w.Chmod("home", 0o750)
				w.Symlink("empty", "home/link")
				w.run(runNow)
				if n := dumpCount(w.store1); n != 1 {
					t.Errorf("two backups have written %d dumps", n)
				}
				mishap(w)
				w.try(task("verify"))
				w.run(runNow)
				w.expectFaults("archive_no_agent")
				h := w.restore(false, store1)
				h.expectNames("home", "empty link")
				h.expectAccess("home", 0o750, 7, 8)
				h.expectTexts("f", "data", policyPath, string(w.Read(policyPath)))
			})
		})
	}
}

func TestBackupReplacesCopiesLostMeanwhile(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store1.Rot(w.archiveAlone("f", 100))
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Put" && c.Store == store1 && strings.HasPrefix(c.Name, destination.GuidesPrefix) {
				w.try(task("verify"))
			}
			return do()
		})
		if r, err := runIn(p, runNow); failureOf(r, err) != nil || r.Bytes != 100 {
			t.Errorf("the backup gives %+v, %v", r, err)
		}
		w.expectState(Releasable, "f")
	})
}

func TestOlderPolicyIsNotDumpedAgain(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.run(func(ctx context.Context, a *Archive) (Report, error) {
			w.EditPolicy("high = 85", "high = 86")
			w.run(runNow)
			return runOnce(ctx, a)
		})
		w.restore(false, store1).expectData(policyPath, w.Read(policyPath))
	})
}

func TestFullVolumeIsNoFullDestination(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "SetXattr" && strings.Contains(c.Name, ".dumped.") {
				return syscall.ENOSPC
			}
			return do()
		})
		if r, _ := runIn(p, task("repack")); r.Failed == 0 || strings.Contains(r.Error, "too full") {
			t.Errorf("the repack gives %+v", r)
		}
	})
}

func TestKilledDumpLeavesRefillIncomplete(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("f", 100)
		removeKeys("")(w.store1)
		if err := w.tryInit(false); err != nil {
			t.Fatal(err)
		}
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "SetHidden" && strings.Contains(c.Name, ".damaged.") {
				p.Kill()
			}
			return do()
		})
		_, _ = runIn(p, task("dump"))
		w.expectFaults("archive_no_agent", "archive_dump_overdue*copy1")
	})
}

func TestAgentDumpsNewPolicy(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.run(runNow)
		fillUp(w.store2, 0)
		w.EditPolicy("high = 85", "high = 86")
		w.expectFailure(runNow, "copy2")
		w.expectFailure(runNow, "copy2")
		w.startAgent()
		time.Sleep(time.Minute)
		if n := dumpCount(w.store1); n != 2 {
			t.Errorf("a full destination has caused %d dumps in another one", n)
		}
		w.store2.Set(simtest.Condition{})
		w.awaitFaults(2 * time.Minute)
		w.restore(false, store2).expectData(policyPath, w.Read(policyPath))
	})
}

func TestRestoreBringsBackLimits(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("lab/sub/a", "a")
		w.Symlink("a", "lab/sub/link")
		w.run(runNow)
		tree := quota.Tree{Volume: w.Process().Env.Projects, Dir: w.Stat("lab").Ino}
		if err := tree.Set(quota.Change{Bytes: new(uint64(1 << 20)), Inodes: new(uint64(2))}); err != nil {
			t.Fatal(err)
		}
		w.run(runNow)
		want, _ := quota.List(tree.Volume)
		h := w.emptyVolume("restored")
		p := h.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "CountProject" {
				p.Kill()
			}
			return do()
		})
		if failureOf(restoreVolume(p.Ctx, p.Env, []string{store2}, time.Time{}, true)) == nil {
			t.Fatal("the killed restore has succeeded")
		}
		if err := failureOf(h.tryRestore(true, store2)); err != nil {
			t.Fatal(err)
		}
		h.expectTexts("lab/sub/a", "a")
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
	simulate(t, func(t *testing.T, w *world) {
		w.addRule("path = 'tmp'\nno_archive = true") // directories then get marks
		w.run(runNow)
		for op := range strings.FieldsSeq("FlushPages Peek Attrs Names Xattrs ReadDir ReadOnline SetHidden") {
			for _, errno := range []error{syscall.EDQUOT, syscall.EIO} {
				name := fmt.Sprint(op, " ", errno)
				w.writeText(name+"/bad", "bad")
				w.writeText(name+" good", "good")
				inos := []format.Ino{0, w.Stat(name).Ino, w.Stat(name + "/bad").Ino}
				p := w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					if c.Op == op && slices.Contains(inos, c.Ino) {
						return errno
					}
					return do()
				})
				if _, err := runIn(p, runNow); err != nil || w.ls(name+" good").State != Releasable.String() {
					t.Errorf("%s: the backup stops with %v", name, err)
				}
			}
		}
	})
}

func TestAddedDestinationGetsNoClearText(t *testing.T) {
	simulateSealed(t, func(t *testing.T, w *world, _ *sealed.Ring) {
		w.EditPolicy("[destinations]", "[destinations]\nnas = '"+store1+"'")
		expectErrorText(t, w.tryInit(false), "nas would get clear text")
		w.EditPolicy("[storage]", "[storage]\nnas = { compress = false }")
		expectErrorText(t, w.tryInit(false), "nas would get clear text")
		if w.store1.Bytes(objects.Marker) != nil || len(reviewClearText(w.policyInForce())) != 1 {
			t.Error("the destination is in use, or a check does not warn")
		}
		w.EditPolicy("compress = false", "encrypt = false")
		if err := w.tryInit(false); err != nil {
			t.Fatal(err)
		}
		w.addRule(`copies = [{ to = "nas" }]`)
		w.archiveAlone("f", 100)
		w.EditPolicy("nas = { encrypt = false }", "") // as release 0.3 has allowed
		removeKeys("")(w.store1)
		if err := w.tryInit(false); err != nil {
			t.Fatalf("a lost plain destination: %v", err)
		}
	})
}

func TestFilesLongWithoutCopy(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`copy_within = "1d"`, "")
		w.writeText("log", "first")
		w.run(runNow)
		for _, want := range [][]string{nil, {`archive_copies_late*"/mnt/log"`}} {
			w.Mount.JumpClock(25 * time.Hour)
			w.Append("log", []byte("line"))
			w.run(runOnce)
			w.expectFaults(append([]string{"archive_no_agent"}, want...)...)
		}
		w.run(backUpOnly)
		w.expectFaults("archive_no_agent")

		w.writeText("unseen", "by any agent")
		w.Mount.JumpClock(25 * time.Hour)
		w.run(task("dump"))
		w.expectFaults("archive_no_agent", "archive_copies_late*unseen")
	})
}
