// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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

	"scoutfs/archive/container"
	"scoutfs/archive/internal/catalog"
	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/simtest"
	"scoutfs/format"
	"scoutfs/internal/disk/view"
	"scoutfs/internal/test/simdisk"
	"scoutfs/internal/test/testvolume"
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
func (a *asked) among(h *host, names ...string) string {
	isSpared := func(name string) bool { return !a.inos[h.Stat(name).Ino] }
	return strings.Join(slices.DeleteFunc(slices.Clone(names), isSpared), " ")
}

// dumpIn writes a dump, and returns it with its entries, which lack the moments of their reading.
func dumpIn(t *testing.T, p *simtest.Process, h *host) (sum *wholeSummary, entries []container.Entry) {
	t.Helper()
	if _, err := runIn(p, task("dump")); err != nil {
		t.Fatal(err)
	}
	h.run(func(ctx context.Context, a *Archive) (Report, error) {
		store, err := a.destinations.Own(ctx, "copy1")
		if err != nil {
			return Report{}, err
		}
		history, err := catalog.ReadHistory(ctx, store)
		if err != nil {
			return Report{}, err
		}
		last := slices.MaxFunc(history.Volumes[a.env.Volume.Fsid()], catalog.OldestFirst)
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
	simulate(t, func(t *testing.T, w *world) {
		w.addRule("path = \"scratch\"\nno_archive = true")
		deep := strings.Repeat(strings.Repeat("d", 250)+"/", 18) + "f"
		names := []string{"a/released", "a/b/odd \xff\n%\"<", "scratch/linked", "scratch/left out", "heavy", deep}
		for _, name := range names {
			w.As(1000, 100).Write(name, contents(name, 100))
		}
		w.Link("scratch/linked", "a/link")
		w.Symlink(strings.Repeat("t", 2000), "a/symlink")
		w.SetXattr("a/b", "user.parts", strings.Repeat("v", 5000))
		w.SetXattr("a/b", "user.empty", "")
		w.run(runNow, release("a/released"))
		for i := range 18 {
			w.SetXattr("heavy", fmt.Sprint("user.", i), strings.Repeat("v", 60000))
		}
		p := w.Process()
		asked := noteInodes(p, "Attrs", nil)
		sum, entries := dumpIn(t, p, w.host)
		wantSum, want := dumpIn(t, w.Process().WithoutDevice(), w.host)
		if !reflect.DeepEqual(entries, want) || !reflect.DeepEqual(sum.Live, wantSum.Live) || len(want) != 28 {
			t.Errorf("the view gives %.30q, and the mount %.30q", pathsOf(entries), pathsOf(want))
		}
		if got := asked.among(w.host, append(names, "a", "a/symlink")...); got != "heavy" {
			t.Errorf("the dump has asked the mount for %q", got)
		}
	})
}

// A restore would take the file for deleted if an agent saw it at a Seq below that of the dump.
func TestDumpHasWhatAnotherMountHasNotCommitted(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		second, p := w.another("second"), w.Process()
		second.Write("dir/first", nil)
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "StableSeq" && strings.HasPrefix(simtest.Callers(1), "maintenance/dump.go") {
				if err := second.Try(func(u simtest.User) { u.Write("dir/last", nil) }); err != nil {
					return err
				}
			}
			return do()
		})
		_, entries := dumpIn(t, p, w.host)
		if got := pathsOf(entries); !slices.Equal(got, []string{".", "dir", "dir/first", "dir/last"}) {
			t.Errorf("the dump has %q", got)
		}
	})
}

// A read that fails stands for a block that was reused, if the volume has freed that block.
func TestDumpKeepsATreeThatMovesWhileItsViewFails(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("0/sub/f", 100)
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
				return w.Try(func(u simtest.User) { u.Mkdir(fmt.Sprint("new", n)); u.Rename(old, moved); u.Sync() })
			})
			sum, entries := dumpIn(t, p, w.host)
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
	simulate(t, func(t *testing.T, w *world) {
		const files = 24
		for i := range files {
			name := fmt.Sprint("dir/", i)
			w.Write(name, contents(name, 10))
			w.SetXattr(name, "user.fill", strings.Repeat("v", 20000))
		}
		w.run(runNow)
		victim := w.Stat("dir/12").Ino
		w.Mount.Unmount()
		leaf := leafWith(t, w.vol, victim)
		h := w.another("second") // its caches are empty
		w.vol.Meta.SetFault(func(op simdisk.FaultOp) error {
			if !op.Write && !op.Flush && op.Off == int64(leaf)<<format.LargeShift {
				return syscall.EIO
			}
			return nil
		})
		defer w.vol.Meta.SetFault(nil)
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
		simulate(t, func(t *testing.T, w *world) {
			w.addRule("name = \"*.log\"\ncopies = [{ to = \"copy1\" }]")
			for _, name := range names[1:] {
				w.Write(name, nil)
				if !strings.Contains(name, "empty") {
					w.Write(name, contents(name, 100))
				}
			}
			w.run(runNow, runNow)
			w.EditPolicy(`"*.log"`, "\"pinned\"\nno_release = true")
			p, want := w.Process(), "dir/new.log dir/empty.log dir/pinned"
			if !hasDevice {
				p, want = p.WithoutDevice(), strings.Join(names, " ")
			}
			asked := noteInodes(p, "Peek", nil)
			if err := failureOf(runIn(p, runNow)); err != nil {
				t.Fatal(err)
			}
			if got := asked.among(w.host, names...); got != want {
				t.Errorf("with a device %v: the pass has queued %q, want %q", hasDevice, got, want)
			}
			w.expectState(Pinned, "dir/pinned")
			w.restore(false, store2).expectNames("dir", "done empty empty.log new.log pinned")
		})
	}
}

// The pass gives the directories their marks, so that neither it nor their next change queues their
// entries. A move still does.
func TestFirstRuleForAPath(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("keep/sub/f", 100)
		w.archiveAlone("scratch/top/sub/old", 100)
		w.run(runNow)
		w.addRule("path = \"scratch\"\nno_archive = true")
		p := w.Process()
		asked := noteInodes(p, "Peek", nil)
		if err := failureOf(runIn(p, runNow)); err != nil {
			t.Fatal(err)
		}
		w.Write("scratch/top/sub/new", contents("new", 100))
		w.Write("keep/sub/g", nil)
		p = w.Process()
		later := noteInodes(p, "Peek", nil)
		if err := failureOf(runIn(p, runNow)); err != nil {
			t.Fatal(err)
		}
		maps.DeleteFunc(later.inos, func(_ format.Ino, isAsked bool) bool { return !isAsked })
		maps.Copy(asked.inos, later.inos)
		if got := asked.among(w.host, "keep/sub/f", "scratch/top/sub/old"); got != "scratch/top/sub/old" {
			t.Errorf("%q were queued", got)
		}
		w.run(runNow)
		w.Rename("scratch/top", "keep/top")
		w.run(runNow)
		w.expectState(Releasable, "keep/top/sub/new")
	})
}

func TestInterruptedFullPassStartsAgain(t *testing.T) {
	for name, interrupt := range map[string]func(*simtest.Process, *world){
		"killed":    func(p *simtest.Process, _ *world) { p.Kill() },
		"power cut": func(_ *simtest.Process, w *world) { w.Crash() },
		"device fails": func(p *simtest.Process, _ *world) {
			p.SetDeviceFault(func(format.Blkno) error { return syscall.EIO })
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.addRule("name = \"*.log\"\nno_archive = true")
				w.Write("dir/a.log", contents("a", 100))
				w.Write("dir/empty.log", nil)
				w.run(runNow, runNow)
				w.EditPolicy(`"*.log"`, `"*.tmp"`)
				p := w.Process()
				p.SetHook(func(c simtest.Call, do func() error) error {
					if c.Op == "OpenView" {
						defer interrupt(p, w)
					}
					return do()
				})
				if _, err := runIn(p, runNow); (err == nil) != (name == "device fails") {
					t.Fatalf("the first run: %v", err)
				}
				h := w.another("second")
				h.run(runNow)
				h.restore(false, store1).expectNames("dir", "a.log empty.log")
			})
		})
	}
}

func freeOneByte(ctx context.Context, a *Archive) (Report, error) {
	return reported(a.releaser.Free(ctx, 1))
}

func TestMountConfirmsTheChoiceOfAView(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		names := []string{"read", "changed", "idle", "least"}
		for i, name := range names {
			w.Write(name, contents(name, (10-i)*20_000))
			w.Touch(name, w.Mount.Now().AddDate(-1, 0, 0))
		}
		w.run(runNow)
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
		if r, err := runIn(p, freeOneByte); err != nil || r.Files != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		w.expectState(Released, "idle")
		if got := asked.among(w.host, names...); got != "read changed idle" {
			t.Errorf("the releaser has asked the mount for %q", got)
		}
		if r, err := runIn(w.Process().WithoutDevice(), freeOneByte); err != nil || r.Files != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		w.expectState(Released, "least")
	})
}

// The first step of each search takes a second, and the best file comes after that step.
func TestOnlyAnUrgentSearchReleasesBeforeItsEnd(t *testing.T) {
	simulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *world) {
		w.EditPolicy(`min_age = "10m"`, `min_age = "0"`)
		w.addRule("copies = [{ to = \"copy1\" }]")
		w.Write("early", contents("early", 100_000))
		for i := range 256 {
			w.Write(fmt.Sprint("dir/", i), []byte{1})
		}
		w.Write("best", contents("best", 2<<20))
		w.run(runNow)
		slowly := func(c command) {
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "OpenView" {
					time.Sleep(time.Second)
				}
				return do()
			})
			if _, err := runIn(p, c); err != nil {
				t.Fatal(err)
			}
		}
		slowly(func(ctx context.Context, a *Archive) (Report, error) {
			space, err := a.env.Volume.Space()
			if err != nil {
				return Report{}, err
			}
			marks := &a.dir.Policy().Release
			marks.High, marks.Low = 0, 100*float64(space.Used-1<<20)/float64(space.Total)
			_, err = a.releaser.ToWatermark(ctx)
			return Report{}, err
		})
		w.expectState(Released, "best")
		w.expectState(Releasable, "early")
		w.run(stage("best"))
		slowly(freeOneByte)
		w.expectState(Released, "early")
		w.expectState(Releasable, "best")
	})
}
