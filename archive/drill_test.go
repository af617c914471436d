// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"testing"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/simtest"
)

func TestDrillKeepsEvidence(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.expectFailure(task("drill"), "no file was compared")
		w.expectFaults("archive_no_agent")

		data := w.archiveAlone("f", 100)
		w.run(runNow)
		w.store1.Rot(data)
		w.expectFailure(task("drill"), "checksum")
		w.expectFaults("archive_no_agent", "archive_damaged", "archive_task_failed*drill")
		w.run(runNow, task("drill"))
		w.expectFaults("archive_no_agent")

		w.store1.SetBytes(lastKey(w.store1, destination.DumpsPrefix, ".jsonl"), nil)
		w.expectFailure(task("drill"), "last dump is missing or damaged")
		w.Mount.JumpClock(25 * time.Hour)
		w.run(runOnce)
		w.expectFaults("archive_no_agent")
	})
}

func TestDrillFindsLostObjects(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("lost", 100)
		removeKeys(destination.ObjectsPrefix)(w.store1)
		w.expectFailure(task("drill"), "a restore finds none")
		w.Remove("lost")

		w.archiveAlone("rare", 100)
		rare := w.store2.Keys(destination.ObjectsPrefix)
		for i := range 50 {
			w.Write(fmt.Sprint(i), []byte("data"))
		}
		w.run(runNow)
		for _, key := range rare {
			w.store2.Remove(key)
		}
		w.expectFailure(func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "drill", TaskOptions{Sample: 1})
		}, "rare")
	})
}

func TestDrillFetchesOnlyOnRequest(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store1.Set(coldBucket)
		w.store2.Set(coldBucket)
		w.writeText("f", "data")
		w.run(runNow)
		for range 2 {
			w.expectFailure(task("drill"), "all copies are cold")
			time.Sleep(coldBucket.Cold)
		}
		w.expectFaults("archive_no_agent", "archive_task_failed*--fetch")
		w.EditPolicy(`drill_every = "7d"`, `drill_every = "0"`)
		w.run(runNow)
		w.expectFaults("archive_no_agent")
		w.expectFailure(func(ctx context.Context, a *Archive) (Report, error) {
			return a.Task(ctx, "drill", TaskOptions{Fetch: true})
		}, "all copies are cold")
		time.Sleep(coldBucket.Cold)
		if r := w.run(task("drill")); r.Files != 2 {
			t.Errorf("the drill has compared %d files", r.Files)
		}
	})
}

func TestFailedTasksShowInHealth(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.archiveAlone("f", 100)
		for _, name := range []string{"verify", "drill", "repack"} {
			w.store1.Set(simtest.Condition{Down: true})
			w.expectFailure(task(name), "refused")
			w.store1.Set(simtest.Condition{})
			w.expectFaults("archive_no_agent", "archive_task_failed*task "+name)
			w.run(task(name))
		}
		w.Mount.JumpClock(15 * 24 * time.Hour)
		w.run(task("dump"), task("drill"))
		w.expectFaults("archive_no_agent", "archive_task_failed*repack*has not finished")
	})
}
