// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/state"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

const (
	oneDay     = 24 * time.Hour
	bothCopies = `copies = [{ to = "copy1" }, { to = "copy2" }]`
)

// releaseAfter gives the files below old that setting.
func releaseAfter(w *World, age string) {
	w.AddRule("path = 'old'\nrelease_after = '" + age + "'\n" + bothCopies)
}

func releaseIdle(ctx context.Context, a *Archive) (Report, error) {
	return Report{}, a.As(ctx, "test", func(own *Parts) error { return a.Releaser.ReleaseIdle(ctx, own.Worker) })
}

func releaseJobs(w *World) (n int) {
	w.Run(func(_ context.Context, a *Archive) (Report, error) {
		jobs, err := a.Queue.All(state.ReleaseJob)
		n = len(jobs)
		return Report{}, err
	})
	return n
}

func TestReleaseAfterCountsFromTheLastUse(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		releaseAfter(w, "3d")
		for _, name := range []string{"old/idle", "old/read", "old/changed", "old/recalled", "other"} {
			w.Write(name, Contents(name, 5000))
		}
		w.Run(RunNow, Release("old/recalled"))
		w.Mount.JumpClock(2 * oneDay)
		w.Read("old/read")
		w.Append("old/changed", []byte("more"))
		w.Write("old/arrived", Contents("arrived", 5000))
		w.Touch("old/arrived", time.Now().Add(-400*oneDay))
		w.Run(Stage("old/recalled"), RunNow)
		w.ExpectState(Releasable, "old/idle")
		used := []string{"old/read", "old/changed", "old/recalled", "old/arrived"}

		w.Mount.JumpClock(oneDay + time.Hour)
		if next := w.Ls("old/idle").Next; !LinesMatch(next, "release after the next dump") {
			t.Errorf("the next steps are %q", next)
		}
		if next := w.Ls("old/read").Next; !LinesMatch(next, "if unused until") {
			t.Errorf("the next steps are %q", next)
		}
		w.Run(RunOnce)
		w.ExpectState(Released, "old/idle")
		w.ExpectState(Releasable, used...)
		expectLog(w.Node, LogQuery{Path: Mounted("old/idle")}, "release age - first old/idle 5000")

		w.Mount.JumpClock(2 * oneDay)
		w.Run(RunOnce)
		w.ExpectState(Released, used...)
		w.ExpectState(Releasable, "other")
		w.Run(Stage("old"))
		w.ExpectData("old/idle", Contents("old/idle", 5000))
	})
}

func TestReleaseAfterKeepsMinAge(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		releaseAfter(w, "0")
		w.Write("old/f", Contents("f", 5000))
		for range 2 {
			w.Run(RunNow, Task("dump"), RunNow)
			w.ExpectState(Releasable, "old/f")
			w.Mount.JumpClock(11 * time.Minute)
			w.Run(Task("dump"), RunNow)
			w.ExpectState(Released, "old/f")
			w.Run(Stage("old"))
		}
	})
}

// Much can happen between the dump and the release.
func TestReleaseAfterExaminesEachFileAgain(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		releaseAfter(w, "3d")
		w.ArchiveAlone("old/lost", 5000)
		lost := w.Store2.Keys(destination.ObjectsPrefix)
		for _, name := range []string{"idle", "read", "moved", "removed"} {
			w.Write("old/"+name, Contents(name, 5000))
		}
		w.Run(BackUpOnly)
		w.Mount.JumpClock(4 * oneDay)
		w.Run(Task("dump"))
		for _, key := range lost {
			w.Store2.Remove(key)
		}
		w.Read("old/read")
		w.Rename("old/moved", "moved")
		w.Remove("old/removed")
		w.Mount.JumpClock(time.Hour)
		w.Run(releaseIdle)
		w.ExpectState(Released, "old/idle")
		w.ExpectState(Releasable, "old/read", "moved")
		w.ExpectState(Damaged, "old/lost")
		if w.Ls("old/lost").Offline || releaseJobs(w) != 0 {
			t.Error("a file without its copy is offline, or a job is left")
		}
	})
}

func TestReleaseAfterWaitsForAPause(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		releaseAfter(w, "3d")
		w.ArchiveAlone("old/f", 5000)
		w.Run(pause(Pause{Destination: "copy2"}))
		for range 2 {
			w.Mount.JumpClock(4 * oneDay)
			w.Run(RunOnce)
		}
		w.StartAgent()
		second := w.Another("second")
		second.Mount.JumpClock(8 * oneDay)
		second.StartAgent()
		time.Sleep(30 * time.Second)
		w.Run(RunNow) // it leaves the job to the agents
		w.ExpectState(Releasable, "old/f")
		if n := releaseJobs(w); n != 1 {
			t.Errorf("the dumps have left %d jobs", n)
		}
		w.Run(resume(""))
		w.Await("the release", time.Minute, func() bool { return w.Ls("old/f").Offline })
	})
}

func TestReleaseAfterOfSeveralBatches(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		releaseAfter(w, "3d")
		var names []string
		for i := range 300 {
			names = append(names, fmt.Sprint("old/", i))
			w.Write(names[i], []byte{1})
		}
		w.Run(RunNow)
		w.Mount.JumpClock(4 * oneDay)
		w.Run(RunOnce)
		if events, _ := readLog(w.Node, LogQuery{Kinds: []string{"release"}}); len(events) != len(names) {
			t.Errorf("%d releases", len(events))
		}
	})
}
