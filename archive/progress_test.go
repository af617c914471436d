// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// lastReading runs a command, and returns the end of its progress.
func lastReading(h *Node, c Command) Progress {
	h.T.Helper()
	list, _ := readings(h, c)
	return list[len(list)-1]
}

func expectProgress(t *testing.T, what string, got, want Progress) {
	t.Helper()
	if got != want {
		t.Errorf("%s ends with %+v, want %+v", what, got, want)
	}
}

func TestProgressOfCommandsThatMoveNoData(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for i := range 3 {
			w.Mkdir(fmt.Sprint("d", i))
			w.WriteText(fmt.Sprint("d", i, "/a"), "in the dump")
			w.WriteText(fmt.Sprint("d", i, "/b"), "in the dump")
		}
		w.Run(RunNow)
		expectProgress(t, "dump", lastReading(w.Node, Task("dump")), Progress{Files: 6})
		w.WriteText("d0/a", "changed since")
		w.WriteText("late", "only in an object")
		w.Run(RunNow)

		meter := &Meter{IsShown: true}
		Watched(w.EmptyVolume("new"), nil, func(p *simtest.Process) (Report, error) {
			p.Env.Meter = meter
			return RestoreIn(p.Ctx, p.Env, []string{Store1}, time.Time{}, false)
		}).ExpectFailures(0)
		expectProgress(t, "restore", meter.Read(), Progress{Files: 7, TotalFiles: 7})

		for _, name := range []string{"d1/a", "d1/b", "d1"} {
			w.Remove(name)
		}
		expectProgress(t, "undelete", lastReading(w.Node, Undelete("d1")), Progress{Files: 2})
		expectProgress(t, "repack", lastReading(w.Node, Task("repack")), Progress{})
		w.FillNAS(100, "x/a", "x/b", "c")
		expectProgress(t, "import", lastReading(w.Node, Importing(ImportOptions{}, nil)),
			Progress{Files: 3, TotalFiles: 3})
	})
}

func TestProgressLeavesOutHoles(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const data, size = 200 << 10, 500 << 30
		OneCopy(w)
		w.Write("disk", Contents("disk", data))
		w.Truncate("disk", size)
		expect := func(what string, h *Node, c Command) {
			t.Helper()
			p := lastReading(h, c)
			if p.Files != 1 || p.Bytes < data || max(p.Bytes, p.TotalBytes) > data+4096 { // a copy has a map too
				t.Errorf("%s ends with %+v", what, p)
			}
		}
		stage := func(ctx context.Context, a *Archive) (Report, error) {
			p, err := a.PlanStage(ctx, []string{Mounted("disk")})
			if err != nil || p.Bytes != size || p.Data > data+4096 || p.Seconds > 1 {
				t.Errorf("the plan is %+v, %v", p, err)
			}
			return Stage("disk")(ctx, a)
		}
		expect("run", w.Node, RunNow)
		for _, task := range []string{"verify", "scrub", "drill"} {
			expect(task, w.Node, Task(task))
		}
		expect("release", w.Node, Release("disk"))
		for _, h := range []*Node{w.Node, w.Restore(false, Store1)} {
			if p := lastReading(h, stage); p.TotalBytes < data || p.TotalBytes > data+4096 {
				t.Errorf("stage ends with %+v", p)
			}
		}
	})
}

// A file that waits for its age is in one job for each destination.
func TestProgressCountsNoJobs(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 1000))
		w.Run(RunOnce)
		expectProgress(t, "run", lastReading(w.Node, RunNow),
			Progress{Files: 1, Bytes: 2000, TotalFiles: 1, TotalBytes: 2000})
	})
}

func TestProgressLeavesOutHeaders(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const files, size = 20, 10
		OneCopy(w)
		for i := range files {
			w.Write(fmt.Sprint("f", i), Contents("f", size))
		}
		w.Run(RunNow)
		p := w.Process()
		p.Env.Meter = new(Meter) // it has no total that would hide a surplus
		if err := FailureOf(RunIn(p, Task("verify"))); err != nil {
			t.Fatal(err)
		}
		expectProgress(t, "verify", p.Env.Meter.Read(), Progress{Files: files, Bytes: files * size})
	})
}
