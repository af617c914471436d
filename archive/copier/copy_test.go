// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
	"scoutfs/base/invariants"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

func objectBytes(s *simtest.Store) (n int) {
	for _, key := range s.Keys(destination.ObjectsPrefix) {
		n += len(s.Bytes(key))
	}
	return n
}

// TestRottenDataGetsNoCopy: a second copy, and one that replaces a damaged copy, come from the good
// copy.
func TestRottenDataGetsNoCopy(t *testing.T) {
	for name, size := range NamedCases(map[string]int64{"small": 1000, "large": 400_000, "sparse": 1 << 40}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				if name == "small" {
					w.EditPolicy("check_reads = true", "check_reads = false")
				}
				data := Contents("f", int(min(size, 400_000)))
				w.Write("f", data)
				w.Truncate("f", size)
				w.Store2.Set(simtest.Condition{Down: true})
				w.ExpectFailure(RunNow, "copy2")
				w.Rot("f", 10)
				w.Store2.Set(simtest.Condition{})
				w.ExpectFailure(BackUpOnly, "differs from its copies")
				w.ExpectFailure(BackUpOnly, "differs from its copies")
				w.ExpectState(Damaged, "f")
				if c := w.Ls("f").Copies; len(c) != 2 || c[0].Sum != c[1].Sum {
					t.Fatalf("copies: %+v", c)
				}
				restored := w.Restore(false, Store2)
				restored.Run(Stage("f"))
				if got := restored.ReadAt("f", 0, int64(len(data))); string(got) != string(data) {
					t.Error("the second copy has the rotten bytes")
				}
				w.Write("f", []byte("a new version"))
				w.Run(RunNow)
				w.ExpectState(Releasable, "f")
			})
		})
	}
}

// TestOldestCopyWins has a second copy as release 0.2 made it from rotten data.
func TestOldestCopyWins(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("check_reads = true", "check_reads = false")
		data := Contents("f", 1000)
		w.Write("f", data)
		w.Store2.Set(simtest.Condition{Down: true})
		w.ExpectFailure(RunNow, "copy2")
		w.Store2.Set(simtest.Condition{})
		w.Rot("f", 10)
		w.RemoveXattr("f", format.FirstSums)
		marks := w.Xattrs("f")
		maps.DeleteFunc(marks, func(name, _ string) bool { return !strings.Contains(name, ".copy1.") })
		for name := range marks {
			w.RemoveXattr("f", name)
		}
		w.Store1.Set(simtest.Condition{Down: true})
		time.Sleep(time.Second)
		w.ExpectFailure(RunNow, "copy1")
		w.Store1.Set(simtest.Condition{})
		for name, value := range marks {
			w.SetXattr("f", name, value)
		}
		attrs := w.Stat("f")
		w.Do("f", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.Release(c, ino, 0, 4096, attrs.Version)
		})
		w.ExpectState(Damaged, "f")

		time.Sleep(time.Second)
		w.Run(RunNow)
		w.ExpectState(Released, "f")
		if c := w.Ls("f").Copies; len(c) != 3 {
			t.Fatalf("all copies must be kept: %+v", c)
		}
		w.Store1.Rot(data) // the dissenting copy is now the oldest that can be read
		w.StartAgent()
		w.ExpectData("f", data)
	})
}

func TestDestinationDelaysNoOther(t *testing.T) {
	for name, condition := range NamedCases(map[string]simtest.Condition{
		"down": {Down: true}, "hung": {Hung: true}, "slow": {Bandwidth: 100}, "full": {Capacity: 1},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.CopyAtOnce()
				w.Write("old", Contents("old", 100_000))
				w.Run(RunNow, Release("old"))
				w.Store1.Set(condition)
				w.StartAgent()
				for i := range 3 {
					name := fmt.Sprint("new", i)
					w.Write(name, Contents(name, 100_000))
					w.Await("the copy in the good destination", 25*time.Second, func() bool {
						return w.GoodCopies(name) == "copy2"
					})
				}
				if start := time.Now(); condition.Bandwidth == 0 {
					w.ExpectData("old", Contents("old", 100_000))
					if time.Since(start) > 11*time.Second {
						t.Errorf("the recall took %v", time.Since(start))
					}
				}
			})
		})
	}
}

// TestSlowLink: a transfer that takes longer than the limit for no progress is not given up.
func TestSlowLink(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 1<<20))
		w.Store1.Set(simtest.Condition{Bandwidth: 2000})
		w.Run(RunNow, Release("f"), Stage("f"))
		w.ExpectData("f", Contents("f", 1<<20))
	})
}

// TestBackupBesideAgent stops an agent at each kind of call that it makes while it has a job.
func TestBackupBesideAgent(t *testing.T) {
	for _, op := range Cases([]string{"Names", "ReadOnline", "store.Put", "store.Stat", "SetHidden"}) {
		t.Run(op, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.CopyAtOnce()
				w.Run(RunNow)
				w.Write("dir/f", Contents("f", 100))
				p, stopped := w.Another("second").Process(), make(chan struct{})
				var once sync.Once
				p.SetHook(func(c simtest.Call, do func() error) error {
					if c.Op == op {
						once.Do(func() { p.Pause(time.Minute); close(stopped) })
					}
					return do()
				})
				w.StartAgentIn(p)
				<-stopped
				w.Run(RunNow)
				w.ExpectState(Releasable, "dir/f")
			})
		})
	}
}

func TestBackupFollowsMoves(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("path = \"scratch\"\nno_archive = true")
		w.Write("scratch/job/a/b/f", []byte("f"))
		w.Mkdir("results/back/sub")
		w.Run(RunNow, RunNow, RunNow)
		w.ExpectState(NoArchive, "scratch/job/a/b/f")
		w.Rename("scratch/job", "results/job")
		w.Run(RunNow)
		w.ExpectState(Releasable, "results/job/a/b/f")

		// The directory returns to the place that it had.
		w.Rename("results/back", "scratch/back")
		w.Write("scratch/back/sub/g", []byte("g"))
		w.Run(RunNow, RunNow)
		w.Rename("scratch/back", "results/back")
		w.CopyAtOnce()
		w.Run(RunNow)
		w.ExpectState(Releasable, "results/back/sub/g")

		w.Write("scratch/later/sub/h", []byte("h"))
		w.Run(RunNow, RunNow)
		w.StartAgent()
		w.Rename("scratch/later", "results/later")
		w.Await("an agent's copies", time.Minute, func() bool {
			return w.GoodCopies("results/later/sub/h") == "copy1 copy2"
		})
	})
}

// TestAgentAsksForNoVersion: a version that a program has seen makes the next overwrite dearer.
func TestAgentAsksForNoVersion(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("name = \"excluded\"\nno_archive = true")
		w.Write("excluded", []byte("data"))
		w.Write("young", []byte("data"))
		inos, p := []format.Ino{w.Stat("excluded").Ino, w.Stat("young").Ino}, w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Attrs" && slices.Contains(inos, c.Ino) {
				t.Errorf("the agent has asked for the version of inode %d", c.Ino)
			}
			return do()
		})
		w.StartAgentIn(p)
		w.Await("the states", time.Minute, func() bool {
			s := w.Status().States
			return s[NoArchive-1].Files+s[Pending-1].Files == 2
		})
	})
}

func TestBackupFollowsAge(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("max_age = \"2h\"\nno_archive = true")
		w.Write("f", []byte("f"))
		w.Run(RunNow, RunNow, RunNow)
		w.ExpectState(NoArchive, "f")
		w.Mount.JumpClock(3 * time.Hour)
		w.Run(RunNow)
		w.ExpectState(Releasable, "f")
	})
}

func TestBackupAfterLossOfQueue(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", []byte("f"))
		w.Run(RunOnce, RunOnce, RunOnce)
		w.Remove(".scoutfs-archive/" + state.QueueDir)
		w.Run(RunNow)
		w.ExpectState(Releasable, "f")
	})
}

func TestBackupReportsLostData(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 100))
		w.Run(RunNow, Release("f"))
		w.Store1.Rot(Contents("f", 100))
		w.Store2.Rot(Contents("f", 100))
		w.ExpectFailure(Stage("f"), "no good copy")
		for range 3 {
			w.ExpectFailure(RunNow, "no good copy")
		}
	})
}

// TestFileThatNeverRests has a writer that appends before each read of the archiver.
func TestFileThatNeverRests(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		first := Contents("log", 300_000)
		w.Write("log", first)
		beside := func(c Command) error {
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "ReadOnline" {
					w.Append("log", []byte("line\n"))
				}
				return do()
			})
			return FailureOf(RunIn(p, c))
		}
		w.AddRule("copy_within = \"1d\"\ncopies = [{ to = \"copy1\", age = \"30d\" }]")
		for day, want := range []int{0, 1, 1, 1} {
			w.Append("log", []byte("a new day\n"))
			if err := beside(RunOnce); err != nil {
				t.Fatal(err)
			}
			if c := w.Ls("log").Copies; len(c) != want || want > 0 && c[0].Verified < w.Mount.Now().Unix()-3600 {
				t.Fatalf("day %d: %+v", day, c)
			}
			w.Mount.JumpClock(25 * time.Hour)
		}
		w.ExpectFailure(Release("log"), "it is pending")
		restored := w.Restore(false, Store1)
		restored.Run(Stage("log"))
		if got := restored.Read("log"); !strings.HasPrefix(string(got), string(first)) {
			t.Errorf("the restored file has %d other bytes", len(got))
		}
	})
}

// TestSmallFileChangesBeforeItIsRead: one write after the examination does not fail a backup.
func TestSmallFileChangesBeforeItIsRead(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule(`copies = [{ to = "copy1" }]`)
		w.Write("log", []byte("first\n"))
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Mknod" && strings.Contains(c.Name, ".copy1.") { // the intent
				w.Append("log", []byte("line\n"))
			}
			return do()
		})
		if err := FailureOf(RunIn(p, RunNow)); err != nil {
			t.Fatal(err)
		}
		w.ExpectState(Releasable, "log")
	})
}

func TestHolesStayHoles(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := Contents("data", 5000)
		sizes := map[string]int64{"small": 1 << 20, "image": 1<<30 + 1, "huge": math.MaxInt64}
		for name, size := range sizes {
			w.WriteAt(name, data, size/2)
			w.Truncate(name, size)
		}
		w.Truncate("empty", 1<<40)
		w.Write("allocated", data)
		w.Do("allocated", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.Fallocate(c, ino, 0, 0, 1<<26)
		})
		w.Run(RunNow, Release("."))
		if n := objectBytes(w.Store1); n > 100_000 {
			t.Errorf("the objects have %d bytes", n)
		}
		for _, h := range []*Node{w.Node, w.Restore(false, Store1)} {
			h.Run(Stage("."))
			for name, size := range sizes {
				if a := h.Stat(name); a.Size != size || a.Offline != 0 || a.Online > 3*4096 ||
					string(h.ReadAt(name, size/2, 5000)) != string(data) {
					t.Errorf("%s on %s: %+v", name, h.Name, a)
				}
			}
			if a := h.Stat("empty"); a.Allocated != 0 || string(h.ReadAt("allocated", 0, 5001)) != string(data)+"\x00" {
				t.Errorf("on %s the file without data has %d bytes, or the preallocated one is wrong",
					h.Name, a.Allocated)
			}
		}
	})
}

// TestSparseCopyOfReleasedFile makes the second copy from the first, whose record an old agent has
// rewritten.
func TestSparseCopyOfReleasedFile(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule(`copies = [{ to = "copy1" }]`)
		w.WriteAt("f", []byte("data"), 1<<35)
		w.Run(RunNow, Release("f"))
		for name, value := range w.Xattrs("f") {
			if old, _, ok := strings.Cut(value, " mtime="); ok {
				w.SetXattr("f", name, old)
			}
		}
		w.EditPolicy(`[{ to = "copy1" }]`, `[{ to = "copy2" }, { to = "copy1" }]`)
		w.Run(RunNow)
		w.Store1.Set(simtest.Condition{Down: true})
		w.Run(Stage("f"))
		if got := string(w.ReadAt("f", 1<<35-1, 10)); got != "\x00data" || objectBytes(w.Store2) > 100_000 {
			t.Errorf("read %q from %d bytes of objects", got, objectBytes(w.Store2))
		}
	})
}

func TestHugeSizesWrapNoTotal(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("by = []", `by = ["user"]`)
		for _, name := range []string{"a", "b"} {
			w.As(7, 7).Truncate(name, math.MaxInt64)
		}
		if r := w.Run(RunNow); r.Bytes != math.MaxInt64 {
			t.Errorf("copied %d bytes", r.Bytes)
		}
		if owners := w.Status().Owners; len(owners) != 1 || owners[0].Bytes != 2<<40 {
			t.Errorf("totals: %+v", owners)
		}
	})
}

// TestDeepDirectories: rules see the true path, and the bytes grow with the number of levels.
func TestDeepDirectories(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("path = \"scratch\"\nno_archive = true")
		levels := testenv.Bulk(300) // all of them take more than the 64 KiB that INO_PATH tells
		deep := strings.Repeat(strings.Repeat("d", 255)+"/", levels)
		w.Write("scratch/"+deep+"f", []byte("f"))
		w.Run(RunNow)
		if s := w.Status().States[NoArchive-1]; s.Files != 1 || objectBytes(w.Store1) > levels*6000 {
			t.Errorf("%+v, and %d bytes of objects", s, objectBytes(w.Store1))
		}
		w.Rename("scratch", "kept")
		if r := w.Run(RunNow, Release(".")); r.Files != 1 {
			t.Errorf("released %d files", r.Files)
		}
	})
}

func TestTooManyXattrs(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		count := inode.MaxMetadata/format.MaxXattrValue + 10
		if invariants.Enabled { // each byte is slow
			count = 10
		}
		isTooMany := count*format.MaxXattrValue > inode.MaxMetadata
		w.AddRule(`copies = [{ to = "copy1" }]`)
		w.Write("f", []byte("f"))
		w.SetXattr("f", "trusted.kept", "1")
		for i := range count {
			w.SetXattr("f", fmt.Sprint("user.", i), strings.Repeat("v", format.MaxXattrValue))
		}
		p := w.Process()
		err := FailureOf(RunIn(p, RunNow))
		if err != nil || strings.Contains(p.Log(), "leaves the rest out") != isTooMany {
			t.Fatalf("%v; the log:\n%s", err, p.Log())
		}
		w.Run(Release("f"), Stage("f"))
		w.Run(func(_ context.Context, a *Archive) (Report, error) {
			f, err := a.Inodes.Examine(w.Stat("f").Ino, inode.Whole)
			if err == nil && (f.IsPartial != isTooMany || f.Weight() > inode.MaxMetadata+4096 ||
				f.Xattrs[0].Name != "trusted.kept") {
				err = fmt.Errorf("%d xattrs take %d bytes", len(f.Xattrs), f.Weight())
			}
			return Report{}, err
		})
	})
}

// TestCallsForEachFile counts what a small file costs on its way to a destination and back. Ten
// files share one object, and one request for it.
func TestCallsForEachFile(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule(`copies = [{ to = "copy1" }]`) // two workers would race for the mark of the state
		for i := range 10 {
			w.Write(fmt.Sprint(i), []byte("data"))
		}
		ino := w.Stat("5").Ino
		for i, step := range []struct {
			command Command
			want    string
		}{
			{BackUpOnly,
				"map[Attrs:1 Names:2 Peek:1 ReadOnline:1 SetHidden:2 Xattrs:3 store.Open:3 store.Put:1 store.Stat:1]"},
			{Release("."), "map[Attrs:1 Names:1 Release:1 RemoveHidden:1 SetHidden:1 Xattrs:1 store.Stat:1]"},
			{Stage("."),
				"map[Attrs:3 Names:2 Peek:2 RemoveHidden:1 SetHidden:2 Stage:1 Xattrs:3 store.Open:1 store.Stat:1]"},
		} {
			var mu sync.Mutex
			calls, p := map[string]int{}, w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				mu.Lock()
				if c.Ino == ino || c.Store == Store1 && c.Op != "store.Read" && strings.HasSuffix(c.Name, ".tar") {
					calls[c.Op]++
				}
				mu.Unlock()
				return do()
			})
			if err := FailureOf(RunIn(p, step.command)); err != nil || fmt.Sprint(calls) != step.want {
				t.Errorf("command %d: %v, %v; want %s", i+1, err, calls, step.want)
			}
		}
	})
}

// TestOrphanIsAdopted kills a backup when its object is stored, so that the next one need not write
// it.
func TestOrphanIsAdopted(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule(`copies = [{ to = "copy1" }]`)
		w.Write("f", Contents("f", 1000))
		p := w.Process()
		var isStored atomic.Bool
		p.SetHook(func(c simtest.Call, do func() error) error {
			err := do()
			if c.Op == "store.Put" && c.Store == Store1 && !isStored.Swap(true) {
				p.Kill()
			}
			return err
		})
		if _, err := RunIn(p, RunNow); err == nil || errors.Is(err, syscall.ENOENT) {
			t.Fatalf("the killed command returns %v", err)
		}
		if r := w.Run(RunNow); r.Files != 0 || len(w.Store1.Rot(Contents("f", 1000))) != 1 {
			t.Errorf("the file was copied again: %+v", r)
		}
		w.ExpectState(Releasable, "f")
	})
}
