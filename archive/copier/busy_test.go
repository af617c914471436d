// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/env"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// withBusyFiles runs a test for each way in which the copier reads a file.
func withBusyFiles(t *testing.T, test func(t *testing.T, w *World, f *BusyFile)) {
	for name, c := range map[string]struct {
		size int
		edit []string
	}{
		"one chunk":         {1000, nil},
		"read ahead":        {200_000, nil},
		"large":             {1<<20 + 5000, nil},
		"without checksums": {1<<20 + 5000, []string{"check_reads = true", "check_reads = false"}},
		"segments":          {1<<20 + 5000, []string{`# segment_size = "16G"`, `segment_size = "512K"`}},
		"small segments":    {40_000, []string{`# segment_size = "16G"`, `segment_size = "16K"`}},
	} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.EditPolicy(c.edit...)
				test(t, w, w.NewBusyFile("f", c.size))
			})
		})
	}
}

func TestGrowingFileGetsExactCopies(t *testing.T) {
	testenv.Slow(t)
	withBusyFiles(t, func(t *testing.T, w *World, f *BusyFile) {
		for range 2 {
			f.BackUpDuring(f.Log)
			w.ExpectCopies("f", "copy1 exact, copy2 exact")
		}
		for _, from := range []string{Store1, Store2} {
			restored := w.Restore(false, from)
			restored.Run(Stage("."))
			restored.ExpectNames(".", "f")
			if !f.HasHad(restored.Read("f")) {
				t.Errorf("%s gives contents that the file has never had", from)
			}
		}
		w.Run(RunNow)
		if _, has := w.Xattrs("f")[format.AppendsName]; has {
			t.Error("a file with all its copies is still watched")
		}
	})
}

func TestGrowingFileWithOldMtimeIsHealed(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		f := w.NewBusyFile("f", 1<<20+5000)
		f.BackUpDuring(func() {
			f.Log()
			w.Touch("f", time.Unix(1000, 0))
		})
		f.Log()
		w.Rot("f", 300_000)
		if r := w.Run(Task("scrub")); r.Objects != 1 {
			t.Fatalf("the scrub gives %+v", r)
		}
		w.ExpectData("f", f.Data())
	})
}

// The copies to both destinations find the damage at different versions, and only one marks it.
func TestDamageOfGrowingFileIsNamedClearly(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		f := w.NewBusyFile("f", 1<<20+5000)
		f.BackUpDuring(f.Log)
		f.Log()
		w.Rot("f", 300_000)
		p := f.Disturbed(f.Log)
		if FailureOf(RunIn(p, BackUpOnly)) == nil {
			t.Error("the backup succeeds")
		}
		if log := p.Log(); !strings.Contains(log, "scrub' heals it") || strings.Contains(log, "stale file handle") {
			t.Errorf("the backup says:\n%s", log)
		}
	})
}

func TestOverwrittenFileKeepsItsLastExactCopy(t *testing.T) {
	testenv.Slow(t)
	withBusyFiles(t, func(t *testing.T, w *World, f *BusyFile) {
		w.KeepDeletedFor("0")
		w.Run(RunNow)
		for range 2 {
			f.BackUpDuring(f.Transact)
			RunLater(w, Task("repack"), Task("repack"))
			w.ExpectCopies("f", "copy1 exact, copy1 mixed, copy2 exact, copy2 mixed")
		}
		w.ExpectState(Pending, "f")
		for _, from := range []string{Store1, Store2} {
			r := RestoreInto(w.EmptyVolume("restored"), nil, from).ExpectFailures(1)
			r.ExpectLogged("may mix two states", "path=f ")
			r.Run(Stage("."))
			r.ExpectNames(".", "f f.exact-20000101T000000Z")
			r.ExpectData("f.exact-20000101T000000Z", f.States[0])
			if got := r.Read("f"); len(got) != len(f.Data()) || string(got[:9]) == string(f.States[0][:9]) {
				t.Errorf("%s does not give the newest copy", from)
			}
		}
		w.Run(RunNow)
		w.ExpectCopies("f", "copy1 exact, copy2 exact")
		w.ExpectRestored(nil, map[string][]byte{"f": f.Data()}, Store1).ExpectNames(".", "f")
	})
}

// One overwrite in front of the slower copy gives two copies of one version with different bytes.
func TestCopiesOfOneVersionMayDiffer(t *testing.T) {
	testenv.Slow(t)
	for _, segments := range []string{"16G", "512K"} {
		for slow, name := range []string{"copy1", "copy2"} {
			t.Run(fmt.Sprint(name, " ", segments), func(t *testing.T) {
				Simulate(t, func(t *testing.T, w *World) {
					w.EditPolicy(`# segment_size = "16G"`, fmt.Sprintf("segment_size = %q", segments),
						`copy_within = "1d"`, `copy_within = "1s"`)
					stores := []string{Store1, Store2}
					f := w.NewBusyFile("f", 1<<20)
					time.Sleep(time.Second)
					overwriteBeforeUpload(f, name)
					w.Run(Task("dump"), Task("drill"), Task("verify"))

					r := RestoreInto(w.EmptyVolume("slow"), nil, stores[slow]).ExpectFailures(1)
					r.Run(Stage("."))
					r.ExpectData("f", f.Data())
					r.ExpectCopies("f", name+" mixed")
					w.ExpectRestored(nil, map[string][]byte{"f": f.States[0]}, stores...).ExpectNames(".", "f")
				})
			})
		}
	}
}

var intentName = regexp.MustCompile(`\.copy[12]\.2000\d{4}-`)

// overwriteBeforeUpload makes a backup in which both destinations examine the same version. One of
// them reads the file only after the other copy is complete, and the file has changed.
func overwriteBeforeUpload(f *BusyFile, slow string) {
	f.T.Helper()
	turn, isExamined := env.NewLock(1), make(chan struct{})
	change := func() {
		defer turn.Acquire()()
		if len(f.States) == 1 {
			close(isExamined)
			f.Await("the other copy", time.Minute, func() bool { return f.GoodCopies("f") != "" })
			f.Transact()
		}
	}
	p := f.Hooked(func(c simtest.Call, do func() error) error {
		isIntent := c.Op == "Mknod" && intentName.MatchString(c.Name)
		if isIntent && strings.Contains(c.Name, "."+slow+".") {
			change()
		} else if isIntent {
			<-isExamined
		}
		return do()
	})
	if err := FailureOf(RunIn(p, BackUpOnly)); err != nil {
		f.T.Fatal(err)
	}
}

func TestAgentCopiesBusyFile(t *testing.T) {
	testenv.Slow(t)
	withBusyFiles(t, func(t *testing.T, w *World, f *BusyFile) {
		w.EditPolicy(`copy_within = "1d"`, `copy_within = "10s"`, `wait = "5m"`, `wait = "1s"`)
		agent := w.StartAgentIn(f.Disturbed(f.Transact))
		w.Await("two copies", time.Minute, func() bool { return len(w.Ls("f").Copies) >= 2 })
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		w.ExpectCopies("f", "copy1 mixed, copy2 mixed")
	})
}

// A crash takes back the write that a copy has met, so the file has the version of that copy again.
func TestMixedCopyIsNotAdopted(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.EditPolicy("copies = [{ to = \"copy1\" }]", "copies = [{ to = \"copy1\" }]\ncopy_within = \"1s\"")
		f := w.NewBusyFile("f", 500_000)
		time.Sleep(time.Second)
		ino, p := w.Stat("f").Ino, w.Process()
		var beforeWrite func() *Node
		var hasSums atomic.Bool // earlier reads only give the file its checksums
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "Gaps" {
				hasSums.Store(true)
			}
			if c.Op == "ReadOnline" && c.Ino == ino && hasSums.Load() && beforeWrite == nil {
				beforeWrite = w.Snapshot()
				f.Transact()
			}
			return do()
		})
		if err := FailureOf(RunIn(p, BackUpOnly)); err != nil {
			t.Fatal(err)
		}
		w.ExpectCopies("f", "copy1 mixed")

		crashed := beforeWrite()
		crashed.Mount.JumpClock(SimLease)
		crashed.Run(BackUpOnly, Release("f"), Stage("f"))
		crashed.ExpectData("f", f.States[0])
	})
}
