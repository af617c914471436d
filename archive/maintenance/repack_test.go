// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/base/invariants"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

const aYear = 365 * 24 * time.Hour

// failInodes makes a process unable to read inodes, and to list their group. Its views fail as soon
// as they are open.
func failInodes(p *simtest.Process, inos ...format.Ino) *simtest.Process {
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Op == "OpenView" {
			p.SetDeviceFault(func(format.Blkno) error { return nil })
			defer p.SetDeviceFault(func(format.Blkno) error { return syscall.EIO })
		}
		if c.Op == "Attrs" && slices.Contains(inos, c.Ino) ||
			c.Op == "Allocated" && c.Ino/format.LockGroup == inos[0]/format.LockGroup {
			return syscall.EIO
		}
		return do()
	})
	return p
}

// Without oneBoot each task runs on a host that has just started, so only the times of day tell
// ages.
func TestRepackUnderWrongClocks(t *testing.T) {
	for name, c := range NamedCases(map[string]struct {
		dump, repack time.Duration
		oneBoot      bool
	}{
		"dump ahead": {dump: aYear}, "dump behind": {dump: -aYear}, "repack ahead": {repack: aYear},
		"dump behind, repack ahead": {dump: -aYear, repack: aYear, oneBoot: true},
	}) {
		if invariants.Enabled && !c.oneBoot { // each case is slow, and runs one command at a time
			continue
		}
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				boots := 0
				runAt := func(wrong time.Duration, cmd Command) {
					p := w.Process()
					if uptime := p.Env.Uptime(); !c.oneBoot {
						boots++
						uptime.Boot = fmt.Sprint(boots)
						p.Env.Uptime = func() env.Uptime { return uptime }
					}
					p.JumpClock(wrong)
					if err := FailureOf(RunIn(p, cmd)); err != nil {
						t.Fatal(err)
					}
				}
				// Not a whole number of steps: each reading of a simulated clock moves it by a
				// microsecond.
				w.KeepDeletedFor("150s")
				w.EditPolicy(`dump_every = "1d"`, `dump_every = "400d"`, `repack_every = "7d"`, `repack_every = "0"`)
				data := Contents("f", 1000)
				w.Write("f", data)
				runAt(c.dump, RunNow)
				runAt(0, Task("dump"))
				w.Remove("f")
				runAt(c.dump, Task("dump"))
				for minute := range 7 {
					runAt(c.repack, Task("repack"))
					if minute < 3 && !StoreHolds(w.Store1, data) {
						t.Fatalf("the copy is deleted after %d minutes", minute)
					}
					time.Sleep(time.Minute)
				}
				if StoreHolds(w.Store1, data) || DumpCount(w.Store1) != 4 {
					t.Errorf("this stays: %q", w.Store1.Keys(""))
				}
			})
		})
	}
}

func TestScheduleSurvivesARunInTheFuture(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		p := w.Process()
		p.JumpClock(aYear)
		if err := FailureOf(RunIn(p, Task("dump"))); err != nil {
			t.Fatal(err)
		}
		w.Run(RunOnce, RunOnce)
		if n := DumpCount(w.Store1); n != 2 {
			t.Errorf("%d dumps, want 2", n)
		}
	})
}

func TestRepackKeepsDumpsOfTheFirstRelease(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("1min")
		early := w.ArchiveAlone("early", 1000)
		named := w.ArchiveAlone("named", 1000)
		w.Remove("early")
		time.Sleep(time.Second)
		w.Run(Task("dump"))
		key := w.Store1.Keys(destination.DumpsPrefix)[0]
		var sum map[string]json.RawMessage
		if err := json.Unmarshal(w.Store1.Bytes(key), &sum); err != nil {
			t.Fatal(err)
		}
		delete(sum, "covered")
		delete(sum, "uptime")
		text, _ := json.Marshal(sum)
		w.Store1.SetBytes(key, text)
		w.Store1.SetBytes(destination.DumpsPrefix+"damaged.json", []byte("{"))
		time.Sleep(time.Second)
		late := w.ArchiveAlone("late", 1000)
		w.Remove("named")
		w.Remove("late")
		time.Sleep(time.Minute)
		w.Run(Task("repack"))
		if StoreHolds(w.Store1, early) || !StoreHolds(w.Store1, named) || !StoreHolds(w.Store1, late) ||
			len(w.Store1.Keys(destination.DumpsPrefix)) != 5 {
			t.Errorf("the destination has %q", w.Store1.Keys(""))
		}
	})
}

func TestRepackOfAFullDestination(t *testing.T) {
	for _, keep := range Cases([]string{"0", "1min"}) {
		for _, hasDump := range []bool{false, true} {
			t.Run(fmt.Sprint(keep, " ", hasDump), func(t *testing.T) {
				Simulate(t, func(t *testing.T, w *World) {
					w.KeepDeletedFor(keep)
					live, junk := w.ArchiveAlone("live", 1000), w.ArchiveAlone("junk", 50_000)
					if hasDump {
						w.Run(Task("dump"))
					}
					FillUp(w.Store1, 0)
					w.Remove("junk")
					if keep != "0" {
						r, _ := w.Attempt(Task("repack"))
						if !strings.Contains(r.Error, "too full") || !StoreHolds(w.Store1, junk) {
							t.Fatalf("within keep_deleted: %+v", r)
						}
						time.Sleep(time.Minute)
					}
					w.Run(Task("repack"))
					if StoreHolds(w.Store1, junk) || !StoreHolds(w.Store1, live) {
						t.Fatalf("the destination has %q", w.Store1.Keys(""))
					}
					if h := w.Restore(false, Store1); !h.Exists("live") || h.Exists("junk") {
						t.Errorf("restored: %q", h.List("."))
					}
				})
			})
		}
	}
}

func TestRepackOfAFullDestinationKeepsTheOnlyEntry(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.Symlink("target", "link")
		w.ArchiveAlone("junk", 50_000)
		FillUp(w.Store1, 0)
		w.Remove("junk")
		if r, _ := w.Attempt(Task("repack")); !strings.Contains(r.Error, "too full") {
			t.Errorf("%+v", r)
		}
		if w.Restore(false, Store1).Readlink("link") != "target" {
			t.Error("the link is lost")
		}
	})
}

// A restore is tried with the destination as it is after each change that a repack makes.
func TestRepackAlwaysLeavesAWayBack(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.Write("ballast", Contents("ballast", 100_000))
		moved := w.ArchiveAlone("dir/moved", 1000)
		w.ArchiveAlone("junk", 100_000)
		w.Run(Task("dump"))
		w.Remove("ballast")
		w.Remove("junk")
		w.Rename("dir/moved", "dir/renamed")
		w.Run(RunNow)
		FillUp(w.Store1, 0)
		var mu sync.Mutex
		var moments []*simtest.Store
		for range 2 {
			time.Sleep(time.Second) // of two copies, the one with the later name counts
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				err := do()
				if err == nil && c.Store == Store1 && (c.Op == "store.Put" || c.Op == "store.Delete") {
					mu.Lock()
					defer mu.Unlock()
					moments = append(moments, w.Store1.Clone())
				}
				return err
			})
			if err := FailureOf(RunIn(p, Task("repack"))); err != nil {
				t.Fatal(err)
			}
		}
		if StoreHolds(w.Store1, Contents("ballast", 100)) {
			t.Error("the half-empty object stays")
		}
		for i, s := range moments[:testenv.Bulk(len(moments))] {
			w.Site.SetStore(Store1, s)
			h := w.EmptyVolume(fmt.Sprint("restored", i))
			if _, err := h.TryRestore(false, Store1); err != nil { // deleted files may fail
				t.Fatalf("moment %d: %v", i, err)
			}
			h.Run(Stage("dir"))
			h.ExpectData("dir/renamed", moved)
		}
	})
}

func TestRepackMovesWhatFits(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for name, size := range map[string]int{"large": 200_000, "small": 1000} {
			w.Write("ballast", Contents("ballast", 500_000))
			w.ArchiveAlone(name, size)
			w.Remove("ballast")
		}
		FillUp(w.Store1, 100_000)
		r, err := w.Attempt(Task("repack"))
		if err != nil || r.Files != 3 || r.Failed != 1 || !strings.Contains(r.Error, "copy1: 1 objects") {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestRepackKeepsThePredecessor(t *testing.T) {
	testenv.Slow(t)
	for _, hasDump := range []bool{false, true} {
		Simulate(t, func(t *testing.T, w *World) {
			w.KeepDeletedFor("0")
			junk, first := w.ArchiveAlone("junk", 1000), w.ArchiveAlone("f", 1000)
			w.Remove("junk")
			second := w.ArchiveAlone("tmp", 1000)
			w.Rename("tmp", "f")
			w.Run(RunNow)
			if hasDump {
				w.Run(Task("dump"))
			}
			w.Write("tmp", Contents("third", 1000))
			w.Rename("tmp", "f")
			w.Run(Task("repack"), Task("repack"), Task("repack"))
			if StoreHolds(w.Store1, junk) || StoreHolds(w.Store1, first) || !StoreHolds(w.Store1, second) {
				t.Fatalf("with a dump %v: the destination has %q", hasDump, w.Store1.Keys(""))
			}
			w.Run(RunNow, Task("repack"))
			if StoreHolds(w.Store1, second) || DumpCount(w.Store1) != 1 {
				t.Errorf("with a dump %v: after the copy the destination has %q", hasDump, w.Store1.Keys(""))
			}
		})
	}
}

func TestMaintenanceGoesOnWithoutAnInode(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		dumped, junk := w.ArchiveAlone("dumped", 1000), w.ArchiveAlone("junk", 1000)
		w.ArchiveAlone("sound", 1000)
		w.Run(Task("dump"))
		recent := w.ArchiveAlone("recent", 1000)
		w.Remove("junk")
		bad := []format.Ino{w.Stat("dumped").Ino, w.Stat("recent").Ino}
		for _, c := range []struct {
			task  string
			files int64
		}{{"dump", 2}, {"verify", 2}, {"scrub", 1}, {"repack", 0}, {"repack", 0}} {
			r, err := RunIn(failInodes(w.Process(), bad...), Task(c.task))
			if err != nil || r.Failed != 2 || r.Files != c.files {
				t.Errorf("%s: %+v, %v", c.task, r, err)
			}
		}
		if !StoreHolds(w.Store1, dumped) || !StoreHolds(w.Store1, recent) || StoreHolds(w.Store1, junk) ||
			DumpCount(w.Store1) != 2 {
			t.Errorf("the destination has %q", w.Store1.Keys(""))
		}
	})
}

func TestDumpHasTheFilesBelowADamagedDirectory(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAlone("dir/f", 1000)
		w.Run(Task("dump"))
		w.Rename("dir/f", "dir/renamed")
		p, dir := w.Process().WithoutDevice(), w.Stat("dir").Ino
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Ino == dir {
				return syscall.EIO
			}
			return do()
		})
		if r, err := RunIn(p, Task("dump")); err != nil || r.Files != 2 || r.Failed != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		h := w.Restore(false, Store1)
		h.Run(Stage("dir"))
		h.ExpectData("dir/renamed", data)
	})
}

func TestDumpWithoutTheIndex(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("dir/f", Contents("f", 100))
		p := w.Process().WithoutDevice()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Changed" {
				return syscall.EIO
			}
			return do()
		})
		if r, err := RunIn(p, Task("dump")); err != nil || r.Files != 3 || r.Objects != 2 || r.Failed != 1 {
			t.Errorf("%+v, %v", r, err)
		}
		if n := w.Status().Queued; n != 1 {
			t.Errorf("%d files are queued, want the one without a copy", n)
		}
	})
}

// The repack pauses just before a call, until an undelete has taken it for dead.
// TestPausedRepackBesideUndelete also plants a fault: a repack that records nothing before it
// deletes must leave the undeleted file without a copy.
func TestPausedRepackBesideUndelete(t *testing.T) {
	for i, pausesAt := range []string{destination.DumpsPrefix, destination.ObjectsPrefix, destination.ObjectsPrefix} {
		isPlanted := i == 2
		Simulate(t, func(t *testing.T, w *World) {
			w.KeepDeletedFor("0")
			data := w.ArchiveAlone("f", 1000)
			if pausesAt == destination.DumpsPrefix {
				w.Run(Task("dump"))
			}
			w.Remove("f")
			w.Store2.Set(simtest.Condition{Down: true})
			p, paused, done := w.Process(), make(chan struct{}), make(chan struct{})
			var once sync.Once
			p.SetHook(func(c simtest.Call, do func() error) error {
				isWanted := pausesAt == destination.DumpsPrefix || bytes.Contains(w.Store1.Bytes(c.Name), data)
				if c.Op == "store.Delete" && strings.HasPrefix(c.Name, pausesAt) && isWanted {
					once.Do(func() { p.Pause(4 * time.Minute); close(paused) })
				}
				if isPlanted && c.Op == "Mknod" && strings.HasPrefix(c.Name, "copy1.") {
					return nil
				}
				return do()
			})
			go func() { defer close(done); _, _ = RunIn(p, Task("repack")) }()
			<-paused
			time.Sleep(3 * time.Minute)
			_, _ = w.Attempt(Undelete("f"))
			<-done
			exists, hasCopy := w.Exists("f"), StoreHolds(w.Store1, data)
			if hasCopy != (pausesAt == destination.DumpsPrefix) || exists != (hasCopy || isPlanted) {
				t.Errorf("pause at %s: the file exists: %v; its copy: %v", pausesAt, exists, hasCopy)
			}
		})
	}
}

func TestHungDestinationDelaysNoOther(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.ArchiveAlone("f", 1000)
		w.ArchiveAlone("junk", 1000)
		w.Remove("junk")
		w.Store1.Set(simtest.Condition{Hung: true})
		for _, name := range []string{"dump", "verify", "drill", "repack"} {
			p, start := w.Process(), time.Now()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Store == Store2 && time.Since(start) > time.Minute {
					t.Errorf("%s: %+v waits for %v", name, c, time.Since(start))
				}
				return do()
			})
			if r, err := RunIn(p, Task(name)); err != nil || r.Failed != 1 || r.Objects == 0 {
				t.Errorf("%s: %+v, %v", name, r, err)
			}
		}
	})
}

func TestSlowDestinationGetsItsOwnDump(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", nil)
		for i := range 56 {
			w.SetXattr("f", fmt.Sprint("user.", i), string(Contents(fmt.Sprint(i), 60_000)))
		}
		w.Store1.Set(simtest.Condition{Bandwidth: 10_000})
		p, start := w.Process(), time.Now()
		var stored atomic.Int64
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Store == Store2 && c.Op == "store.Put" {
				stored.Store(int64(time.Since(start)))
			}
			return do()
		})
		if r, err := RunIn(p, Task("dump")); FailureOf(r, err) != nil || r.Objects != 2 || r.Files != 2 {
			t.Errorf("%+v, %v", r, err)
		}
		if took := time.Duration(stored.Load()); took > 15*time.Second {
			t.Errorf("the fast destination has waited for %v", took)
		}
	})
}

func TestDrillMarksAFileThatDiffers(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAndRot("f", 1000, 5)
		drill := func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "drill", TaskOptions{Dir: t.TempDir()})
		}
		if r, err := w.Attempt(drill); err != nil || !strings.Contains(r.Error, "differs") {
			t.Errorf("%+v, %v", r, err)
		}
		w.ExpectState(Damaged, "f")
	})
}

func TestVerifyReportsDissent(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("f", 1000)
		w.Run(func(_ context.Context, a *Archive) (Report, error) {
			f, err := a.Inodes.Examine(w.Stat("f").Ino, inode.Brief)
			if err != nil {
				return Report{}, err
			}
			newer := slices.MaxFunc(f.Copies, func(x, y container.Copy) int {
				return strings.Compare(x.Object, y.Object)
			})
			newer.Sum++
			return Report{}, a.Inodes.ChangeCopy(f.Ino, &newer)
		})
		r, err := w.Attempt(Task("verify"))
		if err != nil || r.Failed != 1 || !strings.Contains(r.Error, "other contents") {
			t.Errorf("%+v, %v", r, err)
		}
		w.Run(RunNow, Task("verify"))
		w.ExpectState(Releasable, "f")
	})
}
