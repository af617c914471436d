// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/state"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
)

const fetchTime = 10 * time.Minute

// freeze releases files, whose only copies then are cold.
func freeze(w *World, size int, names ...string) {
	w.SetCopies(`{ to = "copy1" }`)
	for _, name := range names {
		w.Write(name, Contents(name, size))
	}
	w.Run(RunNow, Release("."))
	w.Store1.Set(simtest.Condition{Cold: fetchTime, Traits: ColdBucket.Traits})
}

// giveUp reads a file with the patience of a client of SMB.
func giveUp(h *Node, name string) {
	h.T.Helper()
	err := h.Within(50 * time.Second).Try(func(u simtest.User) { u.ReadAt(name, 0, 1) })
	if !errors.Is(err, syscall.EINTR) {
		h.T.Fatalf("the read of %s: %v", name, err)
	}
	time.Sleep(5 * time.Second)
}

// awaitRecallJobs waits until no job is left. A status could miss one that is just being renewed.
func awaitRecallJobs(h *Node, limit time.Duration) {
	h.T.Helper()
	h.Await("the jobs", limit, func() bool {
		left := h.Run(func(ctx context.Context, a *Archive) (Report, error) {
			jobs, err := a.Queue.Snapshot(ctx, state.RecallJob)
			return Report{Objects: int64(len(jobs))}, err
		})
		return left.Objects == 0
	})
}

func expectRecallJobs(h *Node, want int) {
	h.T.Helper()
	jobs := 0
	for _, name := range h.List(container.Dir + "/" + state.QueueDir) {
		if strings.HasPrefix(name, state.RecallJob) {
			jobs++
		}
	}
	if jobs != want {
		h.T.Fatalf("%d recalls are queued, want %d", jobs, want)
	}
}

// The files are in one object, and the agent that has ordered it does not see it arrive.
func TestColdRecallOutlastsItsReader(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Site.PieceSize = Piece
		freeze(w, 3*Piece, "a", "b", "c", "unread")
		agent := w.StartAgent()
		for _, name := range []string{"a", "b", "a", "c"} {
			giveUp(w.Node, name)
			expectRecallJobs(w.Node, 1)
		}
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(fetchTime)
		w.Another("second").StartAgent()
		awaitRecallJobs(w.Node, 5*time.Minute)
		w.ExpectState(Releasable, "a", "b", "c")
		w.ExpectState(Released, "unread")
		w.ExpectData("c", Contents("c", 3*Piece))
	})
}

func TestPatientReaderNeedsNoJob(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		freeze(w, 100, "a")
		w.Store1.Set(ColdBucket)
		w.StartAgent()
		read := w.Go(func(u simtest.User) { u.Read("a") })
		time.Sleep(ColdBucket.Cold / 2)
		expectRecallJobs(w.Node, 0)
		if err := <-read; err != nil {
			t.Fatal(err)
		}
		w.Run(Release("a"))
		time.Sleep(3 * time.Minute)
		w.ExpectState(Released, "a")
	})
}

// The volume is above the low watermark, and has room for one file below the high one.
func TestAbandonedRecallStaysBelowHighWatermark(t *testing.T) {
	testenv.Slow(t)
	const volumeSize, size = 1 << 30, 4 << 20
	SimulateWith(t, testvolume.Options{DataSize: volumeSize}, func(t *testing.T, w *World) {
		freeze(w, size, "a", "b")
		w.Store1.Set(simtest.Condition{Cold: 5 * time.Minute, Traits: ColdBucket.Traits})
		w.Write("online", Contents("online", size))
		w.EditPolicy("low = 80", "low = 0.1", "high = 85", fmt.Sprintf("high = %.2f", 100*2.7*size/volumeSize))
		w.StartAgent()
		giveUp(w.Node, "a")
		giveUp(w.Node, "b")
		awaitRecallJobs(w.Node, 10*time.Minute)
		w.ExpectState(Releasable, "a")
		w.ExpectState(Released, "b")
		if w.Stat("online").Offline > 0 {
			t.Error("another file was released")
		}
	})
}
