// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/state"
	"scoutfs/internal/test/testvolume"
)

const fetchTime = 10 * time.Minute

// freeze releases files, whose only copies then are cold.
func (w *world) freeze(size int, names ...string) {
	w.setCopies(`{ to = "copy1" }`)
	for _, name := range names {
		w.Write(name, contents(name, size))
	}
	w.run(runNow, release("."))
	w.store1.Set(simtest.Condition{Cold: fetchTime, Traits: coldBucket.Traits})
}

// giveUp reads a file with the patience of a client of SMB.
func (h *host) giveUp(name string) {
	h.t.Helper()
	err := h.Within(50 * time.Second).Try(func(u simtest.User) { u.ReadAt(name, 0, 1) })
	if !errors.Is(err, syscall.EINTR) {
		h.t.Fatalf("the read of %s: %v", name, err)
	}
	time.Sleep(5 * time.Second)
}

func (h *host) expectRecallJobs(want int) {
	h.t.Helper()
	jobs := 0
	for _, name := range h.List(container.Dir + "/" + state.QueueDir) {
		if strings.HasPrefix(name, state.RecallJob) {
			jobs++
		}
	}
	if jobs != want {
		h.t.Fatalf("%d recalls are queued, want %d", jobs, want)
	}
}

// The files are in one object, and the agent that has ordered it does not see it arrive.
func TestColdRecallOutlastsItsReader(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.site.PieceSize = piece
		w.freeze(3*piece, "a", "b", "c", "unread")
		agent := w.startAgent()
		for _, name := range []string{"a", "b", "a", "c"} {
			w.giveUp(name)
			w.expectRecallJobs(1)
		}
		if err := agent.stop(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(fetchTime)
		w.another("second").startAgent()
		w.await("the job", 5*time.Minute, func() bool { return len(w.status().Requests) == 0 })
		w.expectState(Releasable, "a", "b", "c")
		w.expectState(Released, "unread")
		w.expectData("c", contents("c", 3*piece))
	})
}

func TestPatientReaderNeedsNoJob(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.freeze(100, "a")
		w.store1.Set(coldBucket)
		w.startAgent()
		read := w.Go(func(u simtest.User) { u.Read("a") })
		time.Sleep(coldBucket.Cold / 2)
		w.expectRecallJobs(0)
		if err := <-read; err != nil {
			t.Fatal(err)
		}
		w.run(release("a"))
		time.Sleep(3 * time.Minute)
		w.expectState(Released, "a")
	})
}

// The volume is above the low watermark, and has room for one file below the high one.
func TestAbandonedRecallStaysBelowHighWatermark(t *testing.T) {
	const volumeSize, size = 1 << 30, 4 << 20
	simulateWith(t, testvolume.Options{DataSize: volumeSize}, func(t *testing.T, w *world) {
		w.freeze(size, "a", "b")
		w.store1.Set(simtest.Condition{Cold: 5 * time.Minute, Traits: coldBucket.Traits})
		w.Write("online", contents("online", size))
		w.EditPolicy("low = 80", "low = 0.1", "high = 85", fmt.Sprintf("high = %.2f", 100*2.7*size/volumeSize))
		w.startAgent()
		w.giveUp("a")
		w.giveUp("b")
		w.await("the job", 10*time.Minute, func() bool { return len(w.status().Requests) == 0 })
		w.expectState(Releasable, "a")
		w.expectState(Released, "b")
		if w.Stat("online").Offline > 0 {
			t.Error("another file was released")
		}
	})
}
