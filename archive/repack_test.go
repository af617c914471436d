// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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

	"scoutfs/archive/container"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/simtest"
	"scoutfs/format"
	"scoutfs/internal/base/invariants"
	"scoutfs/internal/test/testenv"
)

const aYear = 365 * 24 * time.Hour

func (h *host) keepDeletedFor(value string) {
	h.t.Helper()
	h.EditPolicy("\nkeep_deleted = \"30d\"", fmt.Sprintf("\nkeep_deleted = %q", value))
}

// archiveAlone writes a file, and copies it into an object that has no other data.
func (h *host) archiveAlone(name string, size int) []byte {
	h.t.Helper()
	data := contents(name, size)
	h.Write(name, data)
	h.run(backUpOnly)
	return data
}

func storeHolds(s *simtest.Store, data []byte) bool {
	return slices.ContainsFunc(s.Keys(destination.ObjectsPrefix), func(key string) bool {
		return bytes.Contains(s.Bytes(key), data)
	})
}

func dumpCount(s *simtest.Store) int { return len(s.Keys(destination.DumpsPrefix)) / 2 }

// fillUp leaves a store so many free bytes, until something is deleted.
func fillUp(s *simtest.Store, free int64) {
	for _, key := range s.Keys("") {
		free += int64(len(s.Bytes(key)))
	}
	s.Set(simtest.Condition{Capacity: free})
}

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
	for name, c := range map[string]struct {
		dump, repack time.Duration
		oneBoot      bool
	}{
		"dump ahead": {dump: aYear}, "dump behind": {dump: -aYear}, "repack ahead": {repack: aYear},
		"dump behind, repack ahead": {dump: -aYear, repack: aYear, oneBoot: true},
	} {
		if invariants.Enabled && !c.oneBoot { // each case is slow, and runs one command at a time
			continue
		}
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				boots := 0
				runAt := func(wrong time.Duration, cmd command) {
					p := w.Process()
					if uptime := p.Env.Uptime(); !c.oneBoot {
						boots++
						uptime.Boot = fmt.Sprint(boots)
						p.Env.Uptime = func() env.Uptime { return uptime }
					}
					p.JumpClock(wrong)
					if err := failureOf(runIn(p, cmd)); err != nil {
						t.Fatal(err)
					}
				}
				// Not a whole number of steps: each reading of a simulated clock moves it by a
				// microsecond.
				w.keepDeletedFor("150s")
				w.EditPolicy(`dump_every = "1d"`, `dump_every = "400d"`, `repack_every = "7d"`, `repack_every = "0"`)
				data := contents("f", 1000)
				w.Write("f", data)
				runAt(c.dump, runNow)
				runAt(0, task("dump"))
				w.Remove("f")
				runAt(c.dump, task("dump"))
				for minute := range 7 {
					runAt(c.repack, task("repack"))
					if minute < 3 && !storeHolds(w.store1, data) {
						t.Fatalf("the copy is deleted after %d minutes", minute)
					}
					time.Sleep(time.Minute)
				}
				if storeHolds(w.store1, data) || dumpCount(w.store1) != 4 {
					t.Errorf("this stays: %q", w.store1.Keys(""))
				}
			})
		})
	}
}

func TestScheduleSurvivesARunInTheFuture(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		p := w.Process()
		p.JumpClock(aYear)
		if err := failureOf(runIn(p, task("dump"))); err != nil {
			t.Fatal(err)
		}
		w.run(runOnce, runOnce)
		if n := dumpCount(w.store1); n != 2 {
			t.Errorf("%d dumps, want 2", n)
		}
	})
}

func TestRepackKeepsDumpsOfTheFirstRelease(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("1m")
		early := w.archiveAlone("early", 1000)
		named := w.archiveAlone("named", 1000)
		w.Remove("early")
		time.Sleep(time.Second)
		w.run(task("dump"))
		key := w.store1.Keys(destination.DumpsPrefix)[0]
		var sum map[string]json.RawMessage
		if err := json.Unmarshal(w.store1.Bytes(key), &sum); err != nil {
			t.Fatal(err)
		}
		delete(sum, "covered")
		delete(sum, "uptime")
		text, _ := json.Marshal(sum)
		w.store1.SetBytes(key, text)
		w.store1.SetBytes(destination.DumpsPrefix+"damaged.json", []byte("{"))
		time.Sleep(time.Second)
		late := w.archiveAlone("late", 1000)
		w.Remove("named")
		w.Remove("late")
		time.Sleep(time.Minute)
		w.run(task("repack"))
		if storeHolds(w.store1, early) || !storeHolds(w.store1, named) || !storeHolds(w.store1, late) ||
			len(w.store1.Keys(destination.DumpsPrefix)) != 5 {
			t.Errorf("the destination has %q", w.store1.Keys(""))
		}
	})
}

func TestRepackOfAFullDestination(t *testing.T) {
	for _, keep := range []string{"0", "1m"} {
		for _, hasDump := range []bool{false, true} {
			t.Run(fmt.Sprint(keep, " ", hasDump), func(t *testing.T) {
				simulate(t, func(t *testing.T, w *world) {
					w.keepDeletedFor(keep)
					live, junk := w.archiveAlone("live", 1000), w.archiveAlone("junk", 50_000)
					if hasDump {
						w.run(task("dump"))
					}
					fillUp(w.store1, 0)
					w.Remove("junk")
					if keep != "0" {
						r, _ := w.try(task("repack"))
						if !strings.Contains(r.Error, "too full") || !storeHolds(w.store1, junk) {
							t.Fatalf("within keep_deleted: %+v", r)
						}
						time.Sleep(time.Minute)
					}
					w.run(task("repack"))
					if storeHolds(w.store1, junk) || !storeHolds(w.store1, live) {
						t.Fatalf("the destination has %q", w.store1.Keys(""))
					}
					if h := w.restore(false, store1); !h.Exists("live") || h.Exists("junk") {
						t.Errorf("restored: %q", h.List("."))
					}
				})
			})
		}
	}
}

func TestRepackOfAFullDestinationKeepsTheOnlyEntry(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("0")
		w.Symlink("target", "link")
		w.archiveAlone("junk", 50_000)
		fillUp(w.store1, 0)
		w.Remove("junk")
		if r, _ := w.try(task("repack")); !strings.Contains(r.Error, "too full") {
			t.Errorf("%+v", r)
		}
		if w.restore(false, store1).Readlink("link") != "target" {
			t.Error("the link is lost")
		}
	})
}

// A restore is tried with the destination as it is after each change that a repack makes.
func TestRepackAlwaysLeavesAWayBack(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("0")
		w.Write("ballast", contents("ballast", 100_000))
		moved := w.archiveAlone("dir/moved", 1000)
		w.archiveAlone("junk", 100_000)
		w.run(task("dump"))
		w.Remove("ballast")
		w.Remove("junk")
		w.Rename("dir/moved", "dir/renamed")
		w.run(runNow)
		fillUp(w.store1, 0)
		var mu sync.Mutex
		var moments []*simtest.Store
		for range 2 {
			time.Sleep(time.Second) // of two copies, the one with the later name counts
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				err := do()
				if err == nil && c.Store == store1 && (c.Op == "store.Put" || c.Op == "store.Delete") {
					mu.Lock()
					defer mu.Unlock()
					moments = append(moments, w.store1.Clone())
				}
				return err
			})
			if err := failureOf(runIn(p, task("repack"))); err != nil {
				t.Fatal(err)
			}
		}
		if storeHolds(w.store1, contents("ballast", 100)) {
			t.Error("the half-empty object stays")
		}
		for i, s := range moments[:testenv.Bulk(len(moments))] {
			w.site.SetStore(store1, s)
			h := w.emptyVolume(fmt.Sprint("restored", i))
			if _, err := h.tryRestore(false, store1); err != nil { // deleted files may fail
				t.Fatalf("moment %d: %v", i, err)
			}
			h.run(stage("dir"))
			h.expectData("dir/renamed", moved)
		}
	})
}

func TestRepackMovesWhatFits(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		for name, size := range map[string]int{"large": 200_000, "small": 1000} {
			w.Write("ballast", contents("ballast", 500_000))
			w.archiveAlone(name, size)
			w.Remove("ballast")
		}
		fillUp(w.store1, 100_000)
		r, err := w.try(task("repack"))
		if err != nil || r.Files != 3 || r.Failed != 1 || !strings.Contains(r.Error, "copy1: 1 objects") {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestRepackKeepsThePredecessor(t *testing.T) {
	for _, hasDump := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *world) {
			w.keepDeletedFor("0")
			junk, first := w.archiveAlone("junk", 1000), w.archiveAlone("f", 1000)
			w.Remove("junk")
			second := w.archiveAlone("tmp", 1000)
			w.Rename("tmp", "f")
			w.run(runNow)
			if hasDump {
				w.run(task("dump"))
			}
			w.Write("tmp", contents("third", 1000))
			w.Rename("tmp", "f")
			w.run(task("repack"), task("repack"), task("repack"))
			if storeHolds(w.store1, junk) || storeHolds(w.store1, first) || !storeHolds(w.store1, second) {
				t.Fatalf("with a dump %v: the destination has %q", hasDump, w.store1.Keys(""))
			}
			w.run(runNow, task("repack"))
			if storeHolds(w.store1, second) || dumpCount(w.store1) != 1 {
				t.Errorf("with a dump %v: after the copy the destination has %q", hasDump, w.store1.Keys(""))
			}
		})
	}
}

func TestMaintenanceGoesOnWithoutAnInode(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("0")
		dumped, junk := w.archiveAlone("dumped", 1000), w.archiveAlone("junk", 1000)
		w.archiveAlone("sound", 1000)
		w.run(task("dump"))
		recent := w.archiveAlone("recent", 1000)
		w.Remove("junk")
		bad := []format.Ino{w.Stat("dumped").Ino, w.Stat("recent").Ino}
		for _, c := range []struct {
			task  string
			files int64
		}{{"dump", 2}, {"verify", 2}, {"scrub", 1}, {"repack", 0}, {"repack", 0}} {
			r, err := runIn(failInodes(w.Process(), bad...), task(c.task))
			if err != nil || r.Failed != 2 || r.Files != c.files {
				t.Errorf("%s: %+v, %v", c.task, r, err)
			}
		}
		if !storeHolds(w.store1, dumped) || !storeHolds(w.store1, recent) || storeHolds(w.store1, junk) ||
			dumpCount(w.store1) != 2 {
			t.Errorf("the destination has %q", w.store1.Keys(""))
		}
	})
}

func TestDumpHasTheFilesBelowADamagedDirectory(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.archiveAlone("dir/f", 1000)
		w.run(task("dump"))
		w.Rename("dir/f", "dir/renamed")
		p, dir := w.Process().WithoutDevice(), w.Stat("dir").Ino
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Ino == dir {
				return syscall.EIO
			}
			return do()
		})
		if r, err := runIn(p, task("dump")); err != nil || r.Files != 2 || r.Failed != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		h := w.restore(false, store1)
		h.run(stage("dir"))
		h.expectData("dir/renamed", data)
	})
}

func TestDumpWithoutTheIndex(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("dir/f", contents("f", 100))
		p := w.Process().WithoutDevice()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Changed" {
				return syscall.EIO
			}
			return do()
		})
		if r, err := runIn(p, task("dump")); err != nil || r.Files != 3 || r.Objects != 2 || r.Failed != 1 {
			t.Errorf("%+v, %v", r, err)
		}
		if n := w.status().Queued; n != 1 {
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
		simulate(t, func(t *testing.T, w *world) {
			w.keepDeletedFor("0")
			data := w.archiveAlone("f", 1000)
			if pausesAt == destination.DumpsPrefix {
				w.run(task("dump"))
			}
			w.Remove("f")
			w.store2.Set(simtest.Condition{Down: true})
			p, paused, done := w.Process(), make(chan struct{}), make(chan struct{})
			var once sync.Once
			p.SetHook(func(c simtest.Call, do func() error) error {
				isWanted := pausesAt == destination.DumpsPrefix || bytes.Contains(w.store1.Bytes(c.Name), data)
				if c.Op == "store.Delete" && strings.HasPrefix(c.Name, pausesAt) && isWanted {
					once.Do(func() { p.Pause(4 * time.Minute); close(paused) })
				}
				if isPlanted && c.Op == "Mknod" && strings.HasPrefix(c.Name, "copy1.") {
					return nil
				}
				return do()
			})
			go func() { defer close(done); _, _ = runIn(p, task("repack")) }()
			<-paused
			time.Sleep(3 * time.Minute)
			_, _ = w.try(undelete("f"))
			<-done
			exists, hasCopy := w.Exists("f"), storeHolds(w.store1, data)
			if hasCopy != (pausesAt == destination.DumpsPrefix) || exists != (hasCopy || isPlanted) {
				t.Errorf("pause at %s: the file exists: %v; its copy: %v", pausesAt, exists, hasCopy)
			}
		})
	}
}

func TestHungDestinationDelaysNoOther(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.keepDeletedFor("0")
		w.archiveAlone("f", 1000)
		w.archiveAlone("junk", 1000)
		w.Remove("junk")
		w.store1.Set(simtest.Condition{Hung: true})
		for _, name := range []string{"dump", "verify", "drill", "repack"} {
			p, start := w.Process(), time.Now()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Store == store2 && time.Since(start) > time.Minute {
					t.Errorf("%s: %+v waits for %v", name, c, time.Since(start))
				}
				return do()
			})
			if r, err := runIn(p, task(name)); err != nil || r.Failed != 1 || r.Objects == 0 {
				t.Errorf("%s: %+v, %v", name, r, err)
			}
		}
	})
}

func TestSlowDestinationGetsItsOwnDump(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", nil)
		for i := range 56 {
			w.SetXattr("f", fmt.Sprint("user.", i), string(contents(fmt.Sprint(i), 60_000)))
		}
		w.store1.Set(simtest.Condition{Bandwidth: 10_000})
		p, start := w.Process(), time.Now()
		var stored atomic.Int64
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Store == store2 && c.Op == "store.Put" {
				stored.Store(int64(time.Since(start)))
			}
			return do()
		})
		if r, err := runIn(p, task("dump")); failureOf(r, err) != nil || r.Objects != 2 || r.Files != 2 {
			t.Errorf("%+v, %v", r, err)
		}
		if took := time.Duration(stored.Load()); took > 15*time.Second {
			t.Errorf("the fast destination has waited for %v", took)
		}
	})
}

func TestDrillMarksAFileThatDiffers(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAndRot("f", 1000, 5)
		drill := func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "drill", TaskOptions{Dir: t.TempDir()})
		}
		if r, err := w.try(drill); err != nil || !strings.Contains(r.Error, "differs") {
			t.Errorf("%+v, %v", r, err)
		}
		w.expectState(Damaged, "f")
	})
}

func TestVerifyReportsDissent(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("f", 1000)
		w.run(func(_ context.Context, a *Archive) (Report, error) {
			f, err := a.inodes.Examine(w.Stat("f").Ino, inode.Brief)
			if err != nil {
				return Report{}, err
			}
			newer := slices.MaxFunc(f.Copies, func(x, y container.Copy) int {
				return strings.Compare(x.Object, y.Object)
			})
			newer.Sum++
			return Report{}, a.inodes.ChangeCopy(f.Ino, &newer)
		})
		r, err := w.try(task("verify"))
		if err != nil || r.Failed != 1 || !strings.Contains(r.Error, "other contents") {
			t.Errorf("%+v, %v", r, err)
		}
		w.run(runNow, task("verify"))
		w.expectState(Releasable, "f")
	})
}
