// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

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

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/state"
	"scoutfs/format"
	"scoutfs/internal/base/invariants"
	"scoutfs/internal/test/testenv"
	"scoutfs/volume"
)

const lastRuleComment = "# A copy is made when"

// addRule puts a rule before that for all files.
func (h *host) addRule(text string) {
	h.EditPolicy(lastRuleComment, "[[rule]]\n"+text+"\n"+lastRuleComment)
}

// copyAtOnce lets agents copy files of any age without waiting for more.
func (h *host) copyAtOnce() {
	h.EditPolicy(`wait = "5m"`, `wait = "0"`, `"copy1", age = "4m"`, `"copy1"`, `"copy2", age = "4m"`, `"copy2"`)
}

// goodCopies returns the destinations that have a verified copy of a file as it is.
func (h *host) goodCopies(name string) string {
	var list []string
	s := h.ls(name)
	for _, c := range s.Copies {
		if c.Version == s.Version && c.Verified != 0 && !c.Damaged {
			list = append(list, c.Destination)
		}
	}
	return strings.Join(list, " ")
}

func (h *host) expectFailure(c command, text string) {
	h.t.Helper()
	if err := failureOf(h.try(c)); err == nil || !strings.Contains(err.Error(), text) {
		h.t.Fatalf("got %v, want a failure with %q", err, text)
	}
}

// backUpOnly is runNow without the maintenance, which would heal files and write a dump.
func backUpOnly(ctx context.Context, a *Archive) (r Report, _ error) {
	err := a.as(ctx, "test", func(own *parts) error { return own.copier.Backup(ctx, true, r.counts()) })
	return r, err
}

func objectBytes(s *simtest.Store) (n int) {
	for _, key := range s.Keys(destination.ObjectsPrefix) {
		n += len(s.Bytes(key))
	}
	return n
}

// TestRottenDataGetsNoCopy: a second copy, and one that replaces a damaged copy, come from the good
// copy.
func TestRottenDataGetsNoCopy(t *testing.T) {
	for name, size := range map[string]int64{"small": 1000, "large": 400_000, "sparse": 1 << 40} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				if name == "small" {
					w.EditPolicy("check_reads = true", "")
				}
				data := contents("f", int(min(size, 400_000)))
				w.Write("f", data)
				w.Truncate("f", size)
				w.store2.Set(simtest.Condition{Down: true})
				w.expectFailure(runNow, "copy2")
				w.Rot("f", 10)
				w.store2.Set(simtest.Condition{})
				w.expectFailure(backUpOnly, "differs from its copies")
				w.expectFailure(backUpOnly, "differs from its copies")
				w.expectState(Damaged, "f")
				w.expectFailure(release("f"), "it is damaged")
				if c := w.ls("f").Copies; len(c) != 2 || c[0].Sum != c[1].Sum {
					t.Fatalf("copies: %+v", c)
				}
				restored := w.restore(false, store2)
				restored.run(stage("f"))
				if got := restored.ReadAt("f", 0, int64(len(data))); string(got) != string(data) {
					t.Error("the second copy has the rotten bytes")
				}
				w.Write("f", []byte("a new version"))
				w.run(runNow)
				w.expectState(Releasable, "f")
			})
		})
	}
}

// TestOldestCopyWins has a second copy as release 0.2 made it from rotten data.
func TestOldestCopyWins(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy("check_reads = true", "")
		data := contents("f", 1000)
		w.Write("f", data)
		w.store2.Set(simtest.Condition{Down: true})
		w.expectFailure(runNow, "copy2")
		w.store2.Set(simtest.Condition{})
		w.Rot("f", 10)
		marks := w.Xattrs("f")
		maps.DeleteFunc(marks, func(name, _ string) bool { return !strings.Contains(name, ".copy1.") })
		for name := range marks {
			w.RemoveXattr("f", name)
		}
		w.store1.Set(simtest.Condition{Down: true})
		time.Sleep(time.Second)
		w.expectFailure(runNow, "copy1")
		w.store1.Set(simtest.Condition{})
		for name, value := range marks {
			w.SetXattr("f", name, value)
		}
		attrs := w.Stat("f")
		w.Do("f", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
			return v.Release(c, ino, 0, 4096, attrs.Version)
		})
		w.expectState(Damaged, "f")

		time.Sleep(time.Second)
		w.run(runNow)
		w.expectState(Released, "f")
		if c := w.ls("f").Copies; len(c) != 3 {
			t.Fatalf("all copies must be kept: %+v", c)
		}
		w.store1.Rot(data) // the dissenting copy is now the oldest that can be read
		w.startAgent()
		w.expectData("f", data)
	})
}

func TestDestinationDelaysNoOther(t *testing.T) {
	for name, condition := range map[string]simtest.Condition{
		"down": {Down: true}, "hung": {Hung: true}, "slow": {Bandwidth: 100}, "full": {Capacity: 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.copyAtOnce()
				w.Write("old", contents("old", 100_000))
				w.run(runNow, release("old"))
				w.store1.Set(condition)
				w.startAgent()
				for i := range 3 {
					name := fmt.Sprint("new", i)
					w.Write(name, contents(name, 100_000))
					w.await("the copy in the good destination", 25*time.Second, func() bool {
						return w.goodCopies(name) == "copy2"
					})
				}
				if start := time.Now(); condition.Bandwidth == 0 {
					w.expectData("old", contents("old", 100_000))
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
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", contents("f", 1<<20))
		w.store1.Set(simtest.Condition{Bandwidth: 2000})
		w.run(runNow, release("f"), stage("f"))
		w.expectData("f", contents("f", 1<<20))
	})
}

// TestBackupBesideAgent stops an agent at each kind of call that it makes while it has a job.
func TestBackupBesideAgent(t *testing.T) {
	for _, op := range []string{"Names", "ReadOnline", "store.Put", "store.Stat", "SetHidden"} {
		t.Run(op, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.copyAtOnce()
				w.run(runNow)
				w.Write("dir/f", contents("f", 100))
				p, stopped := w.another("second").Process(), make(chan struct{})
				var once sync.Once
				p.SetHook(func(c simtest.Call, do func() error) error {
					if c.Op == op {
						once.Do(func() { p.Pause(time.Minute); close(stopped) })
					}
					return do()
				})
				w.startAgentIn(p)
				<-stopped
				w.run(runNow)
				w.expectState(Releasable, "dir/f")
			})
		})
	}
}

func TestBackupFollowsMoves(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.addRule("path = \"scratch\"\nno_archive = true")
		w.Write("scratch/job/a/b/f", []byte("f"))
		w.Mkdir("results/back/sub")
		w.run(runNow, runNow, runNow)
		w.expectState(NoArchive, "scratch/job/a/b/f")
		w.Rename("scratch/job", "results/job")
		w.run(runNow)
		w.expectState(Releasable, "results/job/a/b/f")

		// The directory returns to the place that it had.
		w.Rename("results/back", "scratch/back")
		w.Write("scratch/back/sub/g", []byte("g"))
		w.run(runNow, runNow)
		w.Rename("scratch/back", "results/back")
		w.copyAtOnce()
		w.run(runNow)
		w.expectState(Releasable, "results/back/sub/g")

		w.Write("scratch/later/sub/h", []byte("h"))
		w.run(runNow, runNow)
		w.startAgent()
		w.Rename("scratch/later", "results/later")
		w.await("an agent's copies", time.Minute, func() bool {
			return w.goodCopies("results/later/sub/h") == "copy1 copy2"
		})
	})
}

// TestAgentAsksForNoVersion: a version that a program has seen makes the next overwrite dearer.
func TestAgentAsksForNoVersion(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.addRule("name = \"excluded\"\nno_archive = true")
		w.Write("excluded", []byte("data"))
		w.Write("young", []byte("data"))
		inos, p := []format.Ino{w.Stat("excluded").Ino, w.Stat("young").Ino}, w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Attrs" && slices.Contains(inos, c.Ino) {
				t.Errorf("the agent has asked for the version of inode %d", c.Ino)
			}
			return do()
		})
		w.startAgentIn(p)
		w.await("the states", time.Minute, func() bool {
			s := w.status().States
			return s[NoArchive-1].Files+s[Pending-1].Files == 2
		})
	})
}

func TestBackupFollowsAge(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.addRule("max_age = \"2h\"\nno_archive = true")
		w.Write("f", []byte("f"))
		w.run(runNow, runNow, runNow)
		w.expectState(NoArchive, "f")
		w.Mount.JumpClock(3 * time.Hour)
		w.run(runNow)
		w.expectState(Releasable, "f")
	})
}

func TestBackupAfterLossOfQueue(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", []byte("f"))
		w.run(runOnce, runOnce, runOnce)
		w.Remove(".scoutfs-archive/" + state.QueueDir)
		w.run(runNow)
		w.expectState(Releasable, "f")
	})
}

func TestBackupReportsLostData(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.Write("f", contents("f", 100))
		w.run(runNow, release("f"))
		w.store1.Rot(contents("f", 100))
		w.store2.Rot(contents("f", 100))
		w.expectFailure(stage("f"), "no good copy")
		for range 3 {
			w.expectFailure(runNow, "no good copy")
		}
	})
}

// TestFileThatNeverRests has a writer that appends before each read of the archiver.
func TestFileThatNeverRests(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy(`copy_within = "1d"`, "")
		first := contents("log", 300_000)
		w.Write("log", first)
		beside := func(c command) error {
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Op == "ReadOnline" {
					w.Append("log", []byte("line\n"))
				}
				return do()
			})
			return failureOf(runIn(p, c))
		}
		if err := beside(runNow); err == nil || !strings.Contains(err.Error(), "copy_within") {
			t.Fatalf("a backup without the file gives %v", err)
		}
		w.addRule("copy_within = \"1d\"\ncopies = [{ to = \"copy1\", age = \"30d\" }]")
		for day, want := range []int{0, 1, 1, 1} {
			w.Append("log", []byte("a new day\n"))
			if err := beside(runOnce); err != nil {
				t.Fatal(err)
			}
			if c := w.ls("log").Copies; len(c) != want || want > 0 && c[0].Verified < w.Mount.Now().Unix()-3600 {
				t.Fatalf("day %d: %+v", day, c)
			}
			w.Mount.JumpClock(25 * time.Hour)
		}
		w.expectFailure(release("log"), "it is pending")
		restored := w.restore(false, store1)
		restored.run(stage("log"))
		if got := restored.Read("log"); !strings.HasPrefix(string(got), string(first)) {
			t.Errorf("the restored file has %d other bytes", len(got))
		}
	})
}

// TestSmallFileChangesBeforeItIsRead: one write after the examination does not fail a backup.
func TestSmallFileChangesBeforeItIsRead(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.addRule(`copies = [{ to = "copy1" }]`)
		w.Write("log", []byte("first\n"))
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Mknod" && strings.Contains(c.Name, ".copy1.") { // the intent
				w.Append("log", []byte("line\n"))
			}
			return do()
		})
		if err := failureOf(runIn(p, runNow)); err != nil {
			t.Fatal(err)
		}
		w.expectState(Releasable, "log")
	})
}

func TestHolesStayHoles(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := contents("data", 5000)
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
		w.run(runNow, release("."))
		if n := objectBytes(w.store1); n > 100_000 {
			t.Errorf("the objects have %d bytes", n)
		}
		for _, h := range []*host{w.host, w.restore(false, store1)} {
			h.run(stage("."))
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
	simulate(t, func(t *testing.T, w *world) {
		w.addRule(`copies = [{ to = "copy1" }]`)
		w.WriteAt("f", []byte("data"), 1<<35)
		w.run(runNow, release("f"))
		for name, value := range w.Xattrs("f") {
			if old, _, ok := strings.Cut(value, " mtime="); ok {
				w.SetXattr("f", name, old)
			}
		}
		w.EditPolicy(`[{ to = "copy1" }]`, `[{ to = "copy2" }, { to = "copy1" }]`)
		w.run(runNow)
		w.store1.Set(simtest.Condition{Down: true})
		w.run(stage("f"))
		if got := string(w.ReadAt("f", 1<<35-1, 10)); got != "\x00data" || objectBytes(w.store2) > 100_000 {
			t.Errorf("read %q from %d bytes of objects", got, objectBytes(w.store2))
		}
	})
}

// TestNoSparseCopyBesideOldAgent: an agent of release 0.2 could not recall one.
func TestNoSparseCopyBesideOldAgent(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const home = ".scoutfs-archive/members/old"
		w.Mkdir(home)
		w.SetXattr(home, state.NotePrefix+"member",
			fmt.Sprintf(`{"role":%q,"seen":%q}`, state.AgentRole, w.Mount.Now().Format(time.RFC3339)))
		w.WriteAt("f", []byte("data"), 1<<20)
		w.run(runNow, release("f"), stage("f"))
		if c, a := w.ls("f").Copies[0], w.Stat("f"); c.IsSparse() || a.Online != 4096 {
			t.Errorf("copy %+v, %d bytes online", c, a.Online)
		}
	})
}

func TestHugeSizesWrapNoTotal(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.EditPolicy("by = []", `by = ["user"]`)
		for _, name := range []string{"a", "b"} {
			w.As(7, 7).Truncate(name, math.MaxInt64)
		}
		if r := w.run(runNow); r.Bytes != math.MaxInt64 {
			t.Errorf("copied %d bytes", r.Bytes)
		}
		if owners := w.status().Owners; len(owners) != 1 || owners[0].Bytes != 2<<40 {
			t.Errorf("totals: %+v", owners)
		}
	})
}

// TestDeepDirectories: rules see the true path, and the bytes grow with the number of levels.
func TestDeepDirectories(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.addRule("path = \"scratch\"\nno_archive = true")
		levels := testenv.Bulk(300) // all of them take more than the 64 KiB that INO_PATH tells
		deep := strings.Repeat(strings.Repeat("d", 255)+"/", levels)
		w.Write("scratch/"+deep+"f", []byte("f"))
		w.run(runNow)
		if s := w.status().States[NoArchive-1]; s.Files != 1 || objectBytes(w.store1) > levels*6000 {
			t.Errorf("%+v, and %d bytes of objects", s, objectBytes(w.store1))
		}
		w.Rename("scratch", "kept")
		if r := w.run(runNow, release(".")); r.Files != 1 {
			t.Errorf("released %d files", r.Files)
		}
	})
}

func TestTooManyXattrs(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		count := inode.MaxMetadata/format.MaxXattrValue + 10
		if invariants.Enabled { // each byte is slow
			count = 10
		}
		isTooMany := count*format.MaxXattrValue > inode.MaxMetadata
		w.addRule(`copies = [{ to = "copy1" }]`)
		w.Write("f", []byte("f"))
		w.SetXattr("f", "trusted.kept", "1")
		for i := range count {
			w.SetXattr("f", fmt.Sprint("user.", i), strings.Repeat("v", format.MaxXattrValue))
		}
		p := w.Process()
		err := failureOf(runIn(p, runNow))
		if err != nil || strings.Contains(p.Log(), "leaves the rest out") != isTooMany {
			t.Fatalf("%v; the log:\n%s", err, p.Log())
		}
		w.run(release("f"), stage("f"))
		w.run(func(_ context.Context, a *Archive) (Report, error) {
			f, err := a.inodes.Examine(w.Stat("f").Ino, inode.Whole)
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
	simulate(t, func(t *testing.T, w *world) {
		w.addRule(`copies = [{ to = "copy1" }]`) // two workers would race for the mark of the state
		for i := range 10 {
			w.Write(fmt.Sprint(i), []byte("data"))
		}
		ino := w.Stat("5").Ino
		for i, step := range []struct {
			command command
			want    string
		}{
			{backUpOnly,
				"map[Attrs:1 Names:2 Peek:1 ReadOnline:1 SetHidden:3 Xattrs:3 store.Open:3 store.Put:1 store.Stat:1]"},
			{release("."), "map[Attrs:1 Names:1 Release:1 RemoveHidden:1 SetHidden:1 Xattrs:1 store.Stat:1]"},
			{stage("."),
				"map[Attrs:3 Names:2 Peek:1 RemoveHidden:1 SetHidden:3 Stage:1 Xattrs:3 store.Open:1 store.Stat:1]"},
		} {
			var mu sync.Mutex
			calls, p := map[string]int{}, w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				mu.Lock()
				if c.Ino == ino || c.Store == store1 && c.Op != "store.Read" && strings.HasSuffix(c.Name, ".tar") {
					calls[c.Op]++
				}
				mu.Unlock()
				return do()
			})
			if err := failureOf(runIn(p, step.command)); err != nil || fmt.Sprint(calls) != step.want {
				t.Errorf("command %d: %v, %v; want %s", i+1, err, calls, step.want)
			}
		}
	})
}

// TestOrphanIsAdopted kills a backup when its object is stored, so that the next one need not write
// it.
func TestOrphanIsAdopted(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.addRule(`copies = [{ to = "copy1" }]`)
		w.Write("f", contents("f", 1000))
		p := w.Process()
		var isStored atomic.Bool
		p.SetHook(func(c simtest.Call, do func() error) error {
			err := do()
			if c.Op == "store.Put" && c.Store == store1 && !isStored.Swap(true) {
				p.Kill()
			}
			return err
		})
		if _, err := runIn(p, runNow); err == nil || errors.Is(err, syscall.ENOENT) {
			t.Fatalf("the killed command returns %v", err)
		}
		if r := w.run(runNow); r.Files != 0 || len(w.store1.Rot(contents("f", 1000))) != 1 {
			t.Errorf("the file was copied again: %+v", r)
		}
		w.expectState(Releasable, "f")
	})
}
