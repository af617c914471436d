// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/recall"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestScrubHealsInPlace(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("sound", Contents("sound", 5000))
		offsets := []int{7, 4096, 1<<20 + 5000}
		data := w.ArchiveAndRot("f", 1<<20+5001, offsets...)
		w.Store1.Rot(data[900_000:][:32]) // the first copy is bad after blocks that differ
		before := w.Stat("f")
		if r := w.Run(Task("scrub")); r.Files != 2 || r.Objects != 1 {
			t.Errorf("report: %+v", r)
		}
		after := w.Stat("f")
		if after.Version != before.Version || after.Mtime != before.Mtime || after.Ctime != before.Ctime {
			t.Errorf("the file was %+v, and is %+v", before, after)
		}
		w.Vol.PowerCut()
		h := w.Another("second")
		h.ExpectData("f", data)
		list := h.Findings()
		if len(list) != 1 || list[0].Path != "f" || !strings.HasPrefix(list[0].Kept, "lost+found/scrub-") {
			t.Fatalf("findings: %+v", list)
		}
		h.ExpectData(list[0].Kept, WithRotten(data, offsets...))
		if dir := h.Stat("lost+found"); dir.Mode&0o777 != 0o700 || dir.UID != 0 {
			t.Errorf("lost+found: %+v", dir)
		}
		h.Remove(list[0].Kept)
		if list := h.Findings(); len(list) != 0 {
			t.Errorf("findings after the removal: %+v", list)
		}
	})
}

func TestScrubHealsSparseAndUnreadableFiles(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const far = 1<<63 - 1<<20
		data := Contents("data", 20_000)
		w.Write("sparse", data)
		w.WriteAt("sparse", data, far)
		w.Write("bad", data)
		w.Run(RunNow)
		w.Rot("sparse", far+19_999)
		w.Rot("bad", 9000)
		p, bad := w.Process(), w.Stat("bad").Ino
		var isRewritten atomic.Bool
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Ino == bad && c.Op == "Stage" {
				isRewritten.Store(true)
			} else if c.Ino == bad && c.Op == "ReadOnline" && !isRewritten.Load() {
				return syscall.EIO
			}
			return do()
		})
		if r, err := RunIn(p, Task("scrub")); FailureOf(r, err) != nil || r.Objects != 2 {
			t.Fatalf("%+v, %v", r, err)
		}
		w.ExpectData("bad", data)
		if !bytes.Equal(w.ReadAt("sparse", far, 20_000), data) || w.Stat("sparse").Online != 10*4096 {
			t.Errorf("the sparse file is wrong, or has lost its holes: %+v", w.Stat("sparse"))
		}
	})
}

func TestScrubWithoutGoodCopy(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 9000, 100)
		good := w.Store2.Clone()
		w.Store1.Rot(data[8000:8032])
		w.Store2.Rot(data[8000:8032])
		r, err := w.Attempt(Task("scrub"))
		if err != nil || r.Failed != 1 || !strings.Contains(r.Error, "no copy is good") {
			t.Errorf("%+v, %v", r, err)
		}
		if !bytes.Equal(w.ReadUnchecked("f"), WithRotten(data, 100)) {
			t.Error("the file has changed")
		}
		w.ExpectState(Damaged, "f")

		w.Site.SetStore(Store2, good)
		good.Set(simtest.Condition{Cold: time.Minute})
		if r, _ := w.Attempt(Task("scrub")); !strings.Contains(r.Error, "cold") {
			t.Errorf("with a cold copy: %+v", r)
		}
		time.Sleep(time.Minute)
		w.Run(Task("scrub"))
		w.ExpectData("f", data)
	})
}

func TestScrubLeavesOtherWritersAlone(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("check_reads = true", "check_reads = false")
		attached := w.ArchiveAndRot("attached", 9000, 100)
		data := w.ArchiveAndRot("f", 9000, 100)
		w.RemoveXattr("attached", format.FirstSums)
		w.RemoveXattr("f", format.FirstSums) // otherwise the write would wait for the scrub
		p, ino := w.Process(), w.Stat("f").Ino
		if err := p.Env.Volume.SetHidden(w.Stat("attached").Ino, "scoutfs.hide.block", "", 0); err != nil {
			t.Fatal(err)
		}
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Ino == ino && c.Op == "Stage" {
				w.WriteAt("f", []byte("new"), 0)
			}
			return do()
		})
		if r, err := RunIn(p, Task("scrub")); FailureOf(r, err) != nil || r.Objects != 0 {
			t.Errorf("%+v, %v", r, err)
		}
		w.ExpectData("f", append([]byte("new"), WithRotten(data, 100)[3:]...))
		w.ExpectState(Damaged, "f")
		w.ExpectData("attached", WithRotten(attached, 100))
	})
}

func TestScrubKeepsBytesFromUsers(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Mkdir("theirs")
		w.Chmod("theirs", 0o700)
		for i, c := range []struct {
			plant func()
			want  string
		}{
			{func() { w.Symlink("theirs", "lost+found") }, ".scoutfs-archive/lost+found/"},
			{func() {
				w.Remove("lost+found")
				w.Mkdir("lost+found")
				w.Chown("lost+found", 7, 7)
			}, ".scoutfs-archive/lost+found/"},
			{func() { w.Chown("lost+found", 0, 0); w.Chmod("lost+found", 0o755) }, "lost+found/scrub/"},
		} {
			w.ArchiveAndRot(fmt.Sprint(i), 100, 1)
			c.plant()
			time.Sleep(time.Second)
			w.Run(Task("scrub"))
			if list := w.Findings(); len(list) != i+1 || !strings.HasPrefix(list[i].Kept, c.want) {
				t.Errorf("case %d: %+v", i, list)
			}
		}
	})
}

// The process is killed before each call that changes something, and the next scrub finishes the
// work.
func TestScrubSurvivesKills(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 20_000)
		changes := []string{"SetHidden", "RemoveHidden", "Stage", "Rename", "SetXattr", "Commit"}
		for n, wasKilled := int64(1), true; wasKilled; n++ {
			w.Rot("f", 1)
			w.Rot("f", 10_000)
			p := w.Process()
			var calls atomic.Int64
			p.SetHook(func(c simtest.Call, do func() error) error {
				if slices.Contains(changes, c.Op) && calls.Add(1) == n {
					p.Kill()
				}
				return do()
			})
			_, err := RunIn(p, Task("scrub"))
			wasKilled = err != nil
			seemsHealed := slices.ContainsFunc(w.Findings(), func(f recall.Finding) bool { return !f.IsUnfinished })
			if r := w.Run(Task("scrub")); seemsHealed && r.Objects > 0 || !seemsHealed && !wasKilled {
				t.Errorf("after call %d the file seems healed: %t, and the next scrub reports %+v", n, seemsHealed, r)
			}
			w.ExpectData("f", data)
			isKept := false
			for _, f := range w.Findings() {
				isKept = isKept || bytes.Equal(w.Read(f.Kept), WithRotten(data, 1, 10_000))
				w.Remove(f.Kept)
			}
			if !isKept {
				t.Fatalf("after a kill at call %d the replaced bytes are lost", n)
			}
		}
	})
}

func TestAgentHealsWhatTheCopierFinds(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 9000, 100)
		w.Store1.Rot(data[:32])
		if r, _ := w.Attempt(Task("verify")); r.Failed != 1 {
			t.Fatalf("verify: %+v", r)
		}
		w.EditPolicy(`wait = "5m"`, `wait = "1s"`)
		w.StartAgent()
		w.Await("the heal", 2*time.Minute, func() bool { return bytes.Equal(w.Read("f"), data) })
	})
}

func TestScrubResumes(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range []string{"a", "b", "c"} {
			w.Write(name, Contents(name, 600_000))
		}
		w.EditPolicy(`# scrub_rate = "20M"`, `scrub_rate = "2K"`, `# scrub_every = "180d"`, `scrub_every = "1min"`)
		w.Run(RunNow)
		time.Sleep(time.Minute)
		a, c := w.Stat("a").Ino, w.Stat("c").Ino
		first, second := w.Process(), w.Process()
		first.SetHook(func(call simtest.Call, do func() error) error {
			if call.Op == "ReadOnline" && call.Ino == c {
				first.Kill()
			}
			return do()
		})
		second.SetHook(func(call simtest.Call, do func() error) error {
			if call.Op == "ReadOnline" && call.Ino == a {
				t.Error("the scrub starts again")
			}
			return do()
		})
		if _, err := RunIn(first, RunOnce); err == nil {
			t.Fatal("the first run was not killed")
		}
		if err := FailureOf(RunIn(second, RunOnce)); err != nil {
			t.Fatal(err)
		}
		if last := w.Status().Tasks[slices.Index(Tasks, "scrub")].Last; last.Files != 3 {
			t.Errorf("report: %+v", last)
		}
	})
}
