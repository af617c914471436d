// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

func TestDrillKeepsEvidence(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ExpectFailure(Task("drill"), "no file was compared")
		w.ExpectFaults("archive_no_agent")

		data := w.ArchiveAlone("f", 100)
		w.Run(RunNow)
		w.Store1.Rot(data)
		w.ExpectFailure(Task("drill"), "checksum")
		w.ExpectFaults("archive_no_agent", "archive_damaged", "archive_task_failed*drill")
		w.Run(RunNow, Task("drill"))
		w.ExpectFaults("archive_no_agent")

		w.Store1.SetBytes(LastKey(w.Store1, destination.DumpsPrefix, ".jsonl"), nil)
		w.ExpectFailure(Task("drill"), "last dump is missing or damaged")
		w.Mount.JumpClock(25 * time.Hour)
		w.Run(RunOnce)
		w.ExpectFaults("archive_no_agent")
	})
}

func TestDrillFindsLostObjects(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("lost", 100)
		RemoveKeys(destination.ObjectsPrefix)(w.Store1)
		w.ExpectFailure(Task("drill"), "a restore finds none")
		w.Remove("lost")

		w.ArchiveAlone("rare", 100)
		rare := w.Store2.Keys(destination.ObjectsPrefix)
		for i := range 50 {
			w.Write(fmt.Sprint(i), []byte("data"))
		}
		w.Run(RunNow)
		for _, key := range rare {
			w.Store2.Remove(key)
		}
		w.ExpectFailure(func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "drill", TaskOptions{Sample: 1})
		}, "rare")
	})
}

func TestDrillFetchesOnlyOnRequest(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store1.Set(ColdBucket)
		w.Store2.Set(ColdBucket)
		w.WriteText("f", "data")
		w.Run(RunNow)
		for range 2 {
			w.ExpectFailure(Task("drill"), "all copies are cold")
			time.Sleep(ColdBucket.Cold)
		}
		w.ExpectFaults("archive_no_agent", "archive_task_failed*--fetch")
		w.EditPolicy(`drill_every = "7d"`, `drill_every = "0"`)
		w.Run(RunNow)
		w.ExpectFaults("archive_no_agent")
		w.ExpectFailure(func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "drill", TaskOptions{Fetch: true})
		}, "all copies are cold")
		time.Sleep(ColdBucket.Cold)
		if r := w.Run(Task("drill")); r.Files != 2 {
			t.Errorf("the drill has compared %d files", r.Files)
		}
	})
}

func TestFailedTasksShowInHealth(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.ArchiveAlone("f", 100)
		for _, name := range []string{"verify", "drill", "repack"} {
			w.Store1.Set(simtest.Condition{Down: true})
			w.ExpectFailure(Task(name), "refused")
			w.Store1.Set(simtest.Condition{})
			w.ExpectFaults("archive_no_agent", "archive_task_failed*task "+name)
			w.Run(Task(name))
		}
		w.Mount.JumpClock(15 * 24 * time.Hour)
		w.Run(Task("dump"), Task("drill"))
		w.ExpectFaults("archive_no_agent", "archive_task_failed*repack*has not finished")
	})
}
