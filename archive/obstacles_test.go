// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

func TestUserSeesWhatAFileWaitsFor(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.CopyAtOnce()
		o.Write("f", Contents("f", 10))
		o.Chown("f", 1, 100)
		if next := o.Ls("f").Next; next[0] != "copy to copy1, but no agent runs" {
			t.Errorf("without an agent, ls says %q", next)
		}
		o.Run(pause(Pause{}))
		o.StartAgent()
		o.serve(MaxUserFiles)
		expect := func(step, row string) {
			t.Helper()
			time.Sleep(time.Minute)
			u := o.user(1)
			defer u.Close()
			var next []string
			_, err := u.List(t.Context(), []string{"f"}, func(s *FileStatus) error { next = s.Next; return nil })
			if err != nil || next[0] != step || !slices.Equal(next, o.Ls("f").Next) || o.GoodCopies("f") == "copy1" {
				t.Errorf("ls says %q, %v, want %q", next, err, step)
			}
			now, err := u.Top(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if list := now.Transfers; len(list) != 1 || list[0].Destination+": "+list[0].WaitsFor != row {
				t.Errorf("top shows %+v, want %q", list, row)
			}
		}
		expect("copy to copy1, but the administrator has paused it", ": the end of the pause")
		end := time.Now().Add(time.Hour)
		o.Run(pause(Pause{Until: end}), resume("copy2"))
		expect("copy to copy1, but it is paused until "+end.Format(time.DateTime), "copy1: the end of the pause")
		o.Store1.Set(simtest.Condition{Down: true})
		o.Run(resume(""))
		expect("copy to copy1, but that destination is failing", "copy1: a destination that fails")
		o.Store1.Set(simtest.Condition{})
		o.Await("the copy", 15*time.Minute, func() bool { return o.Ls("f").State == Releasable.String() })
		o.Await("an empty table", time.Minute, func() bool { return len(top(o.Node)) == 0 })
	})
}

func TestStatusKnowsWhatItHasNotCounted(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		expect := func(h *Node, isUncounted bool, released int64) {
			t.Helper()
			h.SyncAll()
			time.Sleep(time.Minute) // the volume keeps its totals for some seconds
			if s := h.Status(); s.IsUncounted != isUncounted || s.States[Released-Pending].Files != released {
				t.Errorf("status has %v, uncounted: %v", s.States, s.IsUncounted)
			}
		}
		expect(w.Node, false, 0)
		w.Released("a", "b")
		expect(w.Node, false, 2)
		w.WriteText("new", "no agent runs")
		expect(w.Node, true, 2)
		restored := w.Restore(true, Store1, Store2)
		expect(restored, true, 0)
		restored.StartAgent()
		expect(restored, false, 2)
	})
}

func TestStatusFollowsARequest(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const files = 6
		OneCopy(w)
		for i := range files {
			w.Write(fmt.Sprint("f", i), Contents(fmt.Sprint(i), 5<<20))
		}
		w.Run(RunNow, Release("."))
		setLimits(w, `copy1 = { read = "1M" }`)
		w.StartAgent()
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			p, err := a.PlanStage(ctx, []string{Mounted(".")})
			if err != nil {
				return Report{}, err
			}
			return Report{}, a.Submit(ctx, p)
		})
		offline := func() (n int64) {
			for i := range files {
				n += min(w.Stat(fmt.Sprint("f", i)).Offline, 1)
			}
			return n
		}
		w.Await("half of the files", time.Hour, func() bool { return offline() <= files/2 })
		if before, list, after := offline(), w.Status().Requests, offline(); len(list) != 1 ||
			list[0].Files > before || list[0].Files < after {
			t.Errorf("%d files are offline, and status has %+v", after, list)
		}
	})
}

func TestPauseDuringDumpLogsNoError(t *testing.T) {
	for _, op := range []string{"store.List", "store.Put", "store.Open"} {
		Simulate(t, func(t *testing.T, w *World) {
			// An agent also lists the dumps each minute, so the dump is due between two of those.
			w.EditPolicy(`dump_every = "1d"`, `dump_every = "150s"`)
			w.WriteText("f", "text")
			w.Run(RunNow)
			beforeDump := time.Now().Add(140 * time.Second)
			var isReached atomic.Bool
			p := w.Hooked(func(c simtest.Call, do func() error) error {
				if c.Op == op && strings.HasPrefix(c.Name, destination.DumpsPrefix) && time.Now().After(beforeDump) {
					isReached.Store(true)
					time.Sleep(20 * time.Second)
				}
				return do()
			})
			w.StartAgentIn(p)
			w.Await("the dump", 10*time.Minute, isReached.Load)
			before := len(p.Log())
			w.Run(pause(Pause{}))
			time.Sleep(time.Minute)
			log := p.Log()[before:]
			if strings.Count(log, "level=INFO") != strings.Count(log, "\n") || !strings.Contains(log, "interrupted") {
				t.Errorf("a pause during %s logs:\n%s", op, log)
			}
			if failing := w.Status().Members[0].Failing; len(failing) > 0 {
				t.Errorf("a pause during %s counts as a failure: %v", op, failing)
			}
		})
	}
}
