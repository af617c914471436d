// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testvolume"
)

// auditIn returns the exceptions as "REASON DESTINATIONS PATH", sorted and joined by semicolons.
func auditIn(p *simtest.Process, names ...string) (c *Census, exceptions string, err error) {
	var paths, list []string
	for _, name := range names {
		paths = append(paths, Mounted(name))
	}
	_, err = RunIn(p, func(ctx context.Context, a *Archive) (r Report, err error) {
		c, err = a.Audit(ctx, paths, func(e *Exception) error {
			path := strings.TrimPrefix(e.Path, "/mnt/")
			line := fmt.Sprint(e.Reason, " ", strings.Join(e.Destinations, ","), " ", path)
			list = append(list, strings.Join(strings.Fields(line), " "))
			return nil
		})
		return r, err
	})
	slices.Sort(list)
	return c, strings.Join(list, ";"), err
}

// expectAudit demands the same result with and without a view.
func expectAudit(h *Node, want string, names ...string) (c *Census) {
	h.T.Helper()
	for _, p := range []*simtest.Process{h.Process(), h.Process().WithoutDevice()} {
		census, got, err := auditIn(p, names...)
		if err != nil || got != want || census.IsGood != (want == "") {
			h.T.Fatalf("the audit finds %q and %+v, %v; want %q", got, census, err, want)
		}
		if c != nil && (c.Sum != census.Sum || !slices.Equal(c.Independent, census.Independent)) {
			h.T.Errorf("the view gives %+v, and the mount %+v", c, census)
		}
		c = census
	}
	return c
}

// Each case spoils the archived file f, or adds the file g.
var auditCases = map[string]struct {
	spoil       func(w *World, data []byte)
	want        string
	independent int // the least that a file has
}{
	"good":     {func(*World, []byte) {}, "", 2},
	"released": {func(w *World, _ []byte) { w.Run(Release("f")) }, "", 2},
	"missing":  {func(w *World, data []byte) { w.Write("g", data) }, "missing copy1,copy2 g", 0},
	"uncommitted": {func(w *World, data []byte) {
		second := w.Another("second")
		second.Mkdir("dir")
		second.SyncAll()
		second.Write("dir/g", data)
	}, "missing copy1,copy2 dir/g", 0},
	"outdated": {func(w *World, data []byte) { w.Append("f", data) }, "outdated copy1,copy2 f", 0},
	"mixed": {func(w *World, _ []byte) {
		f := w.NewBusyFile("g", 3*Piece)
		f.BackUpDuring(f.Transact)
	}, "mixed copy1,copy2 g", 0},
	"imported": {func(w *World, _ []byte) {
		w.FillNAS(100, "g")
		w.Run(Importing(ImportOptions{}, nil))
	}, "imported copy1,copy2 old/g", 0},
	"damaged": {func(w *World, data []byte) {
		w.Store2.Rot(data[:100])
		w.ExpectFailure(Task("verify"), "checksum")
	}, "damaged copy2 f", 1},
	"unreadable": {func(w *World, _ []byte) {
		_, _ = RunIn(w.Hooked(func(c simtest.Call, do func() error) error {
			if IsOfColdObject(c, "store.Open") {
				return syscall.ECONNRESET
			}
			return do()
		}), Task("verify"))
	}, "unreadable copy2 f", 1},
	"differs": {func(w *World, data []byte) {
		w.Rot("f", 10)
		w.Store1.Set(simtest.Condition{Down: true})
		w.Store2.Set(simtest.Condition{Down: true})
		_, _ = w.Attempt(Task("scrub"))
		w.Store1.Set(simtest.Condition{})
		w.Store2.Set(simtest.Condition{})
	}, "differs f", 2},
	"lost": {func(w *World, _ []byte) { RemoveKeys(destination.ObjectsPrefix)(w.Store1) }, "lost copy1 f", 1},
	"short": {func(w *World, _ []byte) {
		for _, key := range w.Store1.Keys(destination.ObjectsPrefix) {
			w.Store1.SetBytes(key, w.Store1.Bytes(key)[:2000])
		}
	}, "lost copy1 f", 1},
	"lost segment": {func(w *World, _ []byte) {
		w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`)
		w.ArchiveAlone("g", 40_000)
		w.Store2.Remove(w.Store2.Keys(container.SegmentPrefix)[1])
	}, "lost copy2 g", 1},
	"down": {func(w *World, _ []byte) { w.Store2.Set(simtest.Condition{Down: true}) }, "unavailable copy2", 1},
	"hung": {func(w *World, _ []byte) { w.Store2.Set(simtest.Condition{Hung: true}) }, "unavailable copy2", 1},
	"new owner": {func(w *World, _ []byte) { w.Restore(true, Store1, Store2) },
		"unavailable copy1;unavailable copy2", 0},
	"one medium": {func(w *World, _ []byte) { w.Site.SetFileSystem(env.FileSystem{ID: "sda"}, Store1, Store2) },
		"shared copy1,copy2", 1},
	"needless destination is down": {func(w *World, _ []byte) {
		OneCopy(w)
		w.Store2.Set(simtest.Condition{Down: true})
	}, "", 1},
	"no_archive and offline": {func(w *World, _ []byte) {
		w.Run(Release("f"))
		w.AddRule("no_archive = true")
		RemoveKeys(destination.ObjectsPrefix)(w.Store1)
		expectAudit(w.Node, "", ".")
		RemoveKeys(destination.ObjectsPrefix)(w.Store2)
	}, "lost copy1,copy2 f", 0},
}

func TestAuditFindsEachException(t *testing.T) {
	for name, c := range auditCases {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				c.spoil(w, w.ArchiveAlone("f", 9000))
				got := expectAudit(w.Node, c.want, ".").Independent
				if len(got) <= c.independent || got[c.independent].Files != 1 {
					t.Errorf("no file has %d independent copies: %v", c.independent, got)
				}
			})
		})
	}
}

func TestAuditOfSealedDestinations(t *testing.T) {
	Simulate(t, func(t *testing.T, _ *World) {
		w, _ := NewSealedWorld(t, BothForms, Compressed)
		w.ArchiveAlone("f", 9000)
		expectAudit(w.Node, "", ".")
		for _, key := range w.Store1.Keys(destination.ObjectsPrefix) {
			w.Store1.SetBytes(key, w.Store1.Bytes(key)[:2000])
		}
		expectAudit(w.Node, "lost copy1 f", ".")
	})
}

func TestAuditWaitsForTheReadBackOfATape(t *testing.T) {
	SimulateTape(t, 1, []string{"pool"}, func(w *TapeWorld) {
		w.ArchiveAlone("f", 100)
		if _, got, err := auditIn(w.Process(), "."); got != "unverified copy1 f" {
			t.Errorf("before the read-back: %q, %v", got, err)
		}
		time.Sleep(time.Hour)
		expectAudit(w.Node, "", ".")
	})
}

func TestAuditCountsTheFilesOfItsPaths(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("name = \"*.tmp\"\nno_archive = true")
		first := w.Mount.Now().Truncate(time.Second)
		w.ArchiveAlone("other/linked", 1000)
		time.Sleep(time.Hour)
		deep := "a/" + strings.Repeat(strings.Repeat("d", 250)+"/", 18) + "f"
		w.ArchiveAlone(deep, 200)
		w.Link("other/linked", "a/link1")
		w.Link("other/linked", "a/link2")
		w.Symlink("link1", "a/symlink")
		w.Write("a/empty", nil)
		w.Write("a/x.tmp", Contents("x", 30))
		w.Write("ab/pending", Contents("y", 4))
		c := expectAudit(w.Node, "", "a", "a/link1")
		got := fmt.Sprint(c.Sum, c.Empty, c.Excluded, c.Independent, c.Destinations[1].Sum)
		if want := "{4 1230} {1 0} {1 30} [{0 0} {0 0} {2 1200}] {2 1200}"; got != want {
			t.Errorf("the sums are %s, want %s", got, want)
		}
		if age := c.Destinations[0].Oldest.Sub(first); age < 0 || age > time.Minute {
			t.Errorf("the oldest verification is %v after the first copy", age)
		}
		w.Run(taskWith("verify", TaskOptions{Destinations: []string{"copy1"}}))
		c = expectAudit(w.Node, "missing copy1,copy2 ab/pending", ".")
		if c.Files != 5 || c.Destinations[0].Oldest.Sub(c.Destinations[1].Oldest) < time.Hour {
			t.Errorf("%d files, verified %v and %v", c.Files, c.Destinations[0], c.Destinations[1])
		}
		for name, want := range map[string]string{"typo": "no such file", container.Dir: "its own files"} {
			_, _, err := auditIn(w.Process(), "a", name)
			ExpectErrorText(t, err, want)
		}
	})
}

func TestAuditFailsIfItsTreeMoves(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("a/pending", Contents("f", 100))
		_, _, err := auditIn(w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op != "OpenView" {
				return do()
			}
			return env.First(w.Try(func(u simtest.User) { u.Rename("a", "b"); u.SyncAll() }), do(),
				w.Try(func(u simtest.User) { u.Rename("b", "a") }))
		}), "a")
		ExpectErrorText(t, err, "renamed meanwhile")
	})
}

// An inode that cannot be read may belong to any tree.
func TestAuditTakesNoUnreadableInodeForAbsent(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("other/f", Contents("f", 10))
		for i := range 24 {
			name := fmt.Sprint("dir/", i)
			w.Write(name, Contents(name, 10))
			w.SetXattr(name, "user.fill", strings.Repeat("v", 20000))
		}
		w.Run(RunNow)
		victim := w.Stat("dir/12").Ino
		w.Mount.Unmount()
		leaf := leafWith(t, w.Vol, victim)
		h := w.Another("second")
		w.Vol.Meta.SetFault(func(op simdisk.FaultOp) error {
			if !op.Write && !op.Flush && op.Off == int64(leaf)<<format.LargeShift {
				return syscall.EIO
			}
			return nil
		})
		defer w.Vol.Meta.SetFault(nil)
		for _, name := range []string{".", "other"} {
			c, got, err := auditIn(h.Process(), name)
			if err != nil || c.IsGood || !strings.HasPrefix(got, "unknown") ||
				name == "." && c.Files+c.Exceptions["unknown"] != 25 {
				t.Errorf("%s: %+v, %q, %v", name, c, got, err)
			}
		}
		_, err := billOf(h, "user", ".")
		ExpectErrorText(t, err, "cannot be read")
	})
}

func TestAuditMakesNoRequestForAFile(t *testing.T) {
	SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
		requests := func(files int) int64 {
			for i := range files {
				w.Write(fmt.Sprint(files, "/", i/10, "/", i), []byte{1})
			}
			w.Run(RunNow)
			var n atomic.Int64
			c, got, err := auditIn(w.Hooked(func(c simtest.Call, do func() error) error {
				readsCopy := c.Op == "store.Open" && strings.HasPrefix(c.Name, destination.ObjectsPrefix)
				if n.Add(1); readsCopy || c.Op == "store.Put" {
					t.Errorf("the audit makes the call %+v", c)
				}
				return do()
			}), fmt.Sprint(files))
			if err != nil || got != "" || c.Files != int64(files) {
				t.Fatalf("%+v, %q, %v", c, got, err)
			}
			return n.Load()
		}
		few, many := requests(3), requests(500)
		if t.Logf("%d requests for 3 files, and %d for 500", few, many); many > few+10 {
			t.Fail()
		}
	})
}

func billOf(h *Node, by, name string) (text string, err error) {
	_, err = h.Attempt(func(ctx context.Context, a *Archive) (Report, error) {
		shares, err := a.Bill(ctx, []string{Mounted(name)}, by)
		text = fmt.Sprint(shares)
		return Report{}, err
	})
	return text, err
}

func TestBillCountsEachCopyOnce(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("path = \"b\"\ncopies = [{ to = \"copy2\" }]")
		for name, size := range map[string]int{"a/f": 1000, "a/changed": 200, "a/deleted": 30, "b/f": 4} {
			w.Write(name, Contents(name, size))
		}
		w.Link("a/f", "a/link")
		w.Write("b/sparse", Contents("sparse", 4096))
		w.Truncate("b/sparse", 1<<30)
		w.Chown("b/f", 7, 8)
		ino := w.Stat("a/f").Ino
		w.Run(func(_ context.Context, a *Archive) (Report, error) {
			return Report{}, a.Env.Volume.SetAttrX(ino, format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: 5})
		}, RunNow)
		w.Run(UndeleteAt("a/f", w.Moment(), "again"))
		w.Remove("a/deleted")
		w.Append("a/changed", []byte("more"))
		w.Write("a/pending", Contents("pending", 50_000))
		w.Chown("b/sparse", 9, 9)
		sparse := w.Ls("b/sparse").Copies[0].Stored
		if sparse < 4096 || sparse > 16<<10 {
			t.Fatalf("the sparse file takes %d bytes", sparse)
		}
		for _, c := range []struct{ by, path, want string }{
			{"project", "a", "[{0 copy1 {1 200}} {0 copy2 {1 200}} {5 copy1 {1 1000}} {5 copy2 {1 1000}}]"},
			{"user", ".", fmt.Sprintf("[{0 copy1 {2 1200}} {0 copy2 {2 1200}} {7 copy2 {1 4}} {9 copy2 {1 %d}}]",
				sparse)},
			{"group", "b/f", "[{8 copy2 {1 4}}]"},
			{"user", "again", "[{0 copy1 {1 1000}} {0 copy2 {1 1000}}]"},
		} {
			if got, err := billOf(w.Node, c.by, c.path); got != c.want {
				t.Errorf("%s by %s: %s, %v; want %s", c.path, c.by, got, err, c.want)
			}
		}
	})
}
