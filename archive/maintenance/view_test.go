// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/btree/view"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// asked is the inodes about which a process has asked its mount.
type asked struct {
	mu   sync.Mutex
	inos map[format.Ino]bool
}

// noteInodes sets a hook that notes the inodes of the calls op, and then runs more, unless that is
// nil.
func noteInodes(p *simtest.Process, op string, more simtest.Hook) *asked {
	a := &asked{inos: make(map[format.Ino]bool)}
	p.SetHook(func(c simtest.Call, do func() error) error {
		a.mu.Lock()
		a.inos[c.Ino] = a.inos[c.Ino] || c.Op == op
		a.mu.Unlock()
		if more != nil {
			return more(c, do)
		}
		return do()
	})
	return a
}

// among returns those of the names whose inodes were asked for.
func (a *asked) among(h *Node, names ...string) string {
	isSpared := func(name string) bool { return !a.inos[h.Stat(name).Ino] }
	return strings.Join(slices.DeleteFunc(slices.Clone(names), isSpared), " ")
}

// dumpIn writes a dump, and returns it with its entries, which lack the moments of their reading.
func dumpIn(t *testing.T, p *simtest.Process, h *Node) (sum *WholeSummary, entries []container.Entry) {
	t.Helper()
	if _, err := RunIn(p, Task("dump")); err != nil {
		t.Fatal(err)
	}
	h.Run(func(ctx context.Context, a *Archive) (Report, error) {
		store, err := a.Destinations.Own(ctx, "copy1")
		if err != nil {
			return Report{}, err
		}
		history, err := catalog.ReadHistory(ctx, store)
		if err != nil {
			return Report{}, err
		}
		last := slices.MaxFunc(history.Volumes[a.Env.Volume.Fsid()], catalog.OldestFirst)
		if err := store.GetJSON(ctx, destination.DumpsPrefix+last.ID+catalog.SummarySuffix, &sum); err != nil {
			return Report{}, err
		}
		return Report{}, catalog.ReadDump(ctx, store, last, func(e *container.Entry) error {
			if e.Seq < sum.Seq || e.Seen < sum.Start.UnixNano() {
				return fmt.Errorf("inode %d is older than its dump", e.Ino)
			}
			e.Seq, e.Seen = 0, 0
			entries = append(entries, *e)
			return nil
		})
	})
	return sum, entries
}

func pathsOf(entries []container.Entry) (paths []string) {
	for _, e := range entries {
		paths = append(paths, e.Path())
	}
	slices.Sort(paths)
	return paths
}

func TestDumpOfAViewIsThatOfTheMount(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("path = \"scratch\"\nno_archive = true")
		deep := strings.Repeat(strings.Repeat("d", 250)+"/", 18) + "f"
		names := []string{"a/released", "a/b/odd \xff\n%\"<", "scratch/linked", "scratch/left out", "heavy", deep}
		for _, name := range names {
			w.As(1000, 100).Write(name, Contents(name, 100))
		}
		w.Link("scratch/linked", "a/link")
		w.Symlink(strings.Repeat("t", 2000), "a/symlink")
		w.SetXattr("a/b", "user.parts", strings.Repeat("v", 5000))
		w.SetXattr("a/b", "user.empty", "")
		w.Run(RunNow, Release("a/released"))
		for i := range 18 {
			w.SetXattr("heavy", fmt.Sprint("user.", i), strings.Repeat("v", 60000))
		}
		p := w.Process()
		asked := noteInodes(p, "Attrs", nil)
		sum, entries := dumpIn(t, p, w.Node)
		wantSum, want := dumpIn(t, w.Process().WithoutDevice(), w.Node)
		if !reflect.DeepEqual(entries, want) || !reflect.DeepEqual(sum.Live, wantSum.Live) || len(want) != 28 {
			t.Errorf("the view gives %.30q, and the mount %.30q", pathsOf(entries), pathsOf(want))
		}
		if got := asked.among(w.Node, append(names, "a", "a/symlink")...); got != "heavy" {
			t.Errorf("the dump has asked the mount for %q", got)
		}
	})
}

// A restore would take the file for deleted if an agent saw it at a Seq below that of the dump.
func TestDumpHasWhatAnotherMountHasNotCommitted(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		second, p := w.Another("second"), w.Process()
		second.Write("dir/first", nil)
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "StableSeq" && strings.HasPrefix(simtest.Callers(1), "maintenance/dump.go") {
				if err := second.Try(func(u simtest.User) { u.Write("dir/last", nil) }); err != nil {
					return err
				}
			}
			return do()
		})
		_, entries := dumpIn(t, p, w.Node)
		if got := pathsOf(entries); !slices.Equal(got, []string{".", "dir", "dir/first", "dir/last"}) {
			t.Errorf("the dump has %q", got)
		}
	})
}

// A read that fails stands for a block that was reused, if the volume has freed that block.
func TestDumpKeepsATreeThatMovesWhileItsViewFails(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("0/sub/f", 100)
		seen := make(map[bool]bool) // whether a dump had the new name
		for n := range 6 {
			p, old, moved := w.Process(), fmt.Sprint(n), fmt.Sprint("new", n, "/", n+1)
			if n > 0 {
				old = fmt.Sprint("new", n-1, "/", n)
			}
			p.SetHook(func(c simtest.Call, do func() error) error {
				if err := do(); err != nil || c.Op != "OpenView" {
					return err
				}
				var reads atomic.Int64
				p.SetDeviceFault(func(format.Blkno) error {
					if reads.Add(1) == int64(n+1) && n < 5 {
						return syscall.EIO
					}
					return nil
				})
				return w.Try(func(u simtest.User) { u.Mkdir(fmt.Sprint("new", n)); u.Rename(old, moved); u.SyncAll() })
			})
			sum, entries := dumpIn(t, p, w.Node)
			paths := pathsOf(entries)
			isMoved := slices.Contains(paths, moved+"/sub/f")
			if !isMoved && !slices.Contains(paths, old+"/sub/f") || sum.Missing > 0 || len(sum.Live["copy1"]) != 1 {
				t.Errorf("after a failure of read %d the dump has %q: %+v", n+1, paths, sum)
			}
			seen[isMoved] = true
		}
		if len(seen) != 2 {
			t.Errorf("the dumps do not have both the old and the new name: %v", seen)
		}
	})
}

func TestDamagedBlockCostsADumpOnlyItsInodes(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const files = 24
		for i := range files {
			name := fmt.Sprint("dir/", i)
			w.Write(name, Contents(name, 10))
			w.SetXattr(name, "user.fill", strings.Repeat("v", 20000))
		}
		w.Run(RunNow)
		victim := w.Stat("dir/12").Ino
		w.Mount.Unmount()
		leaf := leafWith(t, w.Vol, victim)
		h := w.Another("second") // its caches are empty
		w.Vol.Meta.SetFault(func(op simdisk.FaultOp) error {
			if !op.Write && !op.Flush && op.Off == int64(leaf)<<format.LargeShift {
				return syscall.EIO
			}
			return nil
		})
		defer w.Vol.Meta.SetFault(nil)
		sum, entries := dumpIn(t, h.Process(), h)
		if lost := files + 2 - len(entries); !sum.MayLack(victim) || lost < 1 || lost > 4 || int(sum.Missing) != lost {
			t.Errorf("the dump has %d entries: %+v", len(entries), sum)
		}
	})
}

// leafWith returns the leaf that has an inode, in a volume that is not mounted.
func leafWith(t *testing.T, vol *testvolume.Volume, ino format.Ino) format.Blkno {
	t.Helper()
	v, err := view.Newest(vol.Meta)
	if err != nil {
		t.Fatal(err)
	}
	var read []format.Blkno
	vol.Meta.SetFault(func(op simdisk.FaultOp) error {
		if op.Len == format.LargeSize && !op.Write {
			read = append(read, format.Blkno(op.Off>>format.LargeShift))
		}
		return nil
	})
	c := v.Cursor()
	defer c.Close()
	c.Inode(ino)
	vol.Meta.SetFault(nil)
	return read[len(read)-1] // the only log tree comes after the main tree, which has just the root
}

func TestFullPassQueuesOnlyWhatNeedsWork(t *testing.T) {
	names := []string{"dir", "dir/done", "dir/empty", "dir/new.log", "dir/empty.log", "dir/pinned"}
	for _, hasDevice := range []bool{true, false} {
		Simulate(t, func(t *testing.T, w *World) {
			w.AddRule("name = \"*.log\"\ncopies = [{ to = \"copy1\" }]")
			for _, name := range names[1:] {
				w.Write(name, nil)
				if !strings.Contains(name, "empty") {
					w.Write(name, Contents(name, 100))
				}
			}
			w.Run(RunNow, RunNow)
			w.EditPolicy(`"*.log"`, "\"pinned\"\nno_release = true")
			p, want := w.Process(), "dir/new.log dir/empty.log dir/pinned"
			if !hasDevice {
				p, want = p.WithoutDevice(), strings.Join(names, " ")
			}
			asked := noteInodes(p, "Peek", nil)
			if err := FailureOf(RunIn(p, RunNow)); err != nil {
				t.Fatal(err)
			}
			if got := asked.among(w.Node, names...); got != want {
				t.Errorf("with a device %v: the pass has queued %q, want %q", hasDevice, got, want)
			}
			w.ExpectState(Pinned, "dir/pinned")
			w.Restore(false, Store2).ExpectNames("dir", "done empty empty.log new.log pinned")
		})
	}
}

// The pass gives the directories their marks, so that neither it nor their next change queues their
// entries. A move still does.
func TestFirstRuleForAPath(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("keep/sub/f", 100)
		w.ArchiveAlone("scratch/top/sub/old", 100)
		w.Run(RunNow)
		w.AddRule("path = \"scratch\"\nno_archive = true")
		p := w.Process()
		asked := noteInodes(p, "Peek", nil)
		if err := FailureOf(RunIn(p, RunNow)); err != nil {
			t.Fatal(err)
		}
		w.Write("scratch/top/sub/new", Contents("new", 100))
		w.Write("keep/sub/g", nil)
		p = w.Process()
		later := noteInodes(p, "Peek", nil)
		if err := FailureOf(RunIn(p, RunNow)); err != nil {
			t.Fatal(err)
		}
		maps.DeleteFunc(later.inos, func(_ format.Ino, isAsked bool) bool { return !isAsked })
		maps.Copy(asked.inos, later.inos)
		if got := asked.among(w.Node, "keep/sub/f", "scratch/top/sub/old"); got != "scratch/top/sub/old" {
			t.Errorf("%q were queued", got)
		}
		w.Run(RunNow)
		w.Rename("scratch/top", "keep/top")
		w.Run(RunNow)
		w.ExpectState(Releasable, "keep/top/sub/new")
	})
}

func TestInterruptedFullPassStartsAgain(t *testing.T) {
	for name, interrupt := range NamedCases(map[string]func(*simtest.Process, *World){
		"killed":    func(p *simtest.Process, _ *World) { p.Kill() },
		"power cut": func(_ *simtest.Process, w *World) { w.Crash() },
		"device fails": func(p *simtest.Process, _ *World) {
			p.SetDeviceFault(func(format.Blkno) error { return syscall.EIO })
		},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.AddRule("name = \"*.log\"\nno_archive = true")
				w.Write("dir/a.log", Contents("a", 100))
				w.Write("dir/empty.log", nil)
				w.Run(RunNow, RunNow)
				w.EditPolicy(`"*.log"`, `"*.tmp"`)
				p := w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					if c.Op == "OpenView" {
						defer interrupt(p, w)
					}
					return do()
				})
				if _, err := RunIn(p, RunNow); (err == nil) != (name == "device fails") {
					t.Fatalf("the first run: %v", err)
				}
				h := w.Another("second")
				h.Run(RunNow)
				h.Restore(false, Store1).ExpectNames("dir", "a.log empty.log")
			})
		})
	}
}

func freeOneByte(ctx context.Context, a *Archive) (Report, error) {
	return a.Releaser.Free(ctx, 1)
}

func TestMountConfirmsTheChoiceOfAView(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		names := []string{"read", "changed", "idle", "least"}
		for i, name := range names {
			w.Write(name, Contents(name, (10-i)*20_000))
			w.Touch(name, w.Mount.Now().AddDate(-1, 0, 0))
		}
		w.Run(RunNow)
		w.Mount.JumpClock(time.Hour)
		p := w.Process()
		asked := noteInodes(p, "Attrs", func(c simtest.Call, do func() error) error {
			if err := do(); err != nil || c.Op != "OpenView" {
				return err
			}
			return w.Try(func(u simtest.User) {
				u.Chmod("changed", 0o600)
				u.Do("read", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
					c.Atime = volume.AtimeRelative
					_, err := v.Read(c, ino, 0, make([]byte, 1))
					return err
				})
			})
		})
		if r, err := RunIn(p, freeOneByte); err != nil || r.Files != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		w.ExpectState(Released, "idle")
		if got := asked.among(w.Node, names...); got != "read changed idle" {
			t.Errorf("the releaser has asked the mount for %q", got)
		}
		if r, err := RunIn(w.Process().WithoutDevice(), freeOneByte); err != nil || r.Files != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		w.ExpectState(Released, "least")
	})
}

// The first step of each search takes a second, and the best file comes after that step.
func TestOnlyAnUrgentSearchReleasesBeforeItsEnd(t *testing.T) {
	testenv.Slow(t)
	SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
		w.EditPolicy(`min_age = "10m"`, `min_age = "0"`)
		w.AddRule("copies = [{ to = \"copy1\" }]")
		w.Write("early", Contents("early", 100_000))
		for i := range 256 {
			w.Write(fmt.Sprint("dir/", i), []byte{1})
		}
		w.Write("best", Contents("best", 2<<20))
		w.Run(RunNow)
		slowly := func(c Command) {
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "OpenView" {
					time.Sleep(time.Second)
				}
				return do()
			})
			if _, err := RunIn(p, c); err != nil {
				t.Fatal(err)
			}
		}
		slowly(func(ctx context.Context, a *Archive) (Report, error) {
			space, err := a.Env.Volume.Space()
			if err != nil {
				return Report{}, err
			}
			marks := &a.Dir.Policy().Release
			marks.High, marks.Low = 0, 100*float64(space.Used-1<<20)/float64(space.Total)
			_, err = a.Releaser.ToWatermark(ctx)
			return Report{}, err
		})
		w.ExpectState(Released, "best")
		w.ExpectState(Releasable, "early")
		w.Run(Stage("best"))
		slowly(freeOneByte)
		w.ExpectState(Released, "early")
		w.ExpectState(Releasable, "best")
	})
}
