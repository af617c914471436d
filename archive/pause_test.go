// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/destination"
	"scoutfs/archive/policy"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

func pause(p Pause) Command {
	return func(_ context.Context, a *Archive) (Report, error) { return Report{}, a.Pause(p) }
}

func resume(destination string) Command {
	return func(_ context.Context, a *Archive) (Report, error) { return Report{}, a.Resume(destination) }
}

func TestPauseStopsCopiesButNoRecall(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.CopyAtOnce()
		setLimits(w, `copy1 = { write = "20K" }`+"\n"+`copy2 = { write = "20K" }`)
		w.Released("a")
		w.StartAgent()
		w.Another("second").StartAgent()
		objects := func() int {
			return len(w.Store1.Keys(destination.ObjectsPrefix)) + len(w.Store2.Keys(destination.ObjectsPrefix))
		}
		data := Contents("f", 600<<10)
		w.Write("f", data)
		w.Await("the upload", time.Minute, func() bool { return len(top(w.Node)) >= 2 }) // both agents may copy
		w.Run(pause(Pause{}))
		time.Sleep(5 * time.Second) // a small object may still finish, but the upload of f takes 30 s
		before := objects()
		time.Sleep(time.Minute)
		w.Run(RunOnce)
		expectTransfer(w.Node, "copy   the end of the pause")
		if objects() != before || w.GoodCopies("f") != "" {
			t.Fatalf("%d objects were written during the pause", objects()-before)
		}
		w.ExpectData("a", Contents("a", 1000))
		faults, notices, err := FaultsIn(t.Context(), w.Process().Env)
		if err != nil || len(faults) > 0 || len(notices) != 1 || notices[0].Code != "archive_paused" {
			t.Errorf("health has %v and %v, %v", faults, notices, err)
		}

		w.Run(resume("copy2"))
		w.Await("the second copy", 2*time.Minute, func() bool { return w.GoodCopies("f") == "copy2" })
		w.Run(pause(Pause{Destination: "copy1", Until: time.Now().Add(time.Minute)}))
		time.Sleep(55 * time.Second)
		expectTransfer(w.Node, "copy   the end of the pause")
		w.Await("the first copy", 2*time.Minute, func() bool { return w.Ls("f").State == Releasable.String() })
		w.ExpectFailure(pause(Pause{Destination: "copy3"}), "no such destination")
		restored := w.Restore(false, Store1)
		restored.StartAgent()
		restored.ExpectData("f", data)
	})
}

func TestPausedDestinationGetsItsDumpAfterwards(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy(`dump_every = "1d"`, `dump_every = "2min"`)
		w.Run(RunNow, pause(Pause{Destination: "copy2"}))
		expectDumps := func(first, second int) {
			t.Helper()
			if got1, got2 := DumpCount(w.Store1), DumpCount(w.Store2); got1 != first || got2 != second {
				t.Fatalf("the destinations have %d and %d dumps, want %d and %d", got1, got2, first, second)
			}
		}
		w.StartAgent()
		time.Sleep(150 * time.Second)
		expectDumps(2, 1)
		w.Run(resume(""))
		time.Sleep(30 * time.Second)
		expectDumps(3, 2)
	})
}

func TestEditOfRateWritesNoDump(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("f", Contents("f", 10))
		w.Run(RunNow)
		w.StartAgent()
		time.Sleep(time.Second)
		for _, edit := range [][]string{
			{"[destinations]", "# a remark\n[limits]\ncopy1 = { write = \"5M\" }\n[destinations]"},
			{`"5M"`, `"08:00,1M 18:00,off"`, `# verify_rate = "20M"`, `verify_rate = "1G"`},
		} {
			w.EditPolicy(edit...)
			w.ExpectFaults()
			time.Sleep(20 * time.Second)
		}
		if n := DumpCount(w.Store1); n != 1 {
			t.Fatalf("%d dumps", n)
		}
		w.EditPolicy("high = 85", "high = 86")
		w.Await("the dump", time.Minute, func() bool { return DumpCount(w.Store1) == 2 })
	})
}

func TestTimetableChangesTheRate(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		clock := func(d time.Duration) string { return time.Now().Add(d).Local().Format("15:04") }
		setLimits(w, `copy1 = { write = "`+clock(0)+`,1K `+clock(2*time.Minute)+`,off" }`)
		w.Write("f", Contents("f", 1<<20))
		began := time.Now()
		w.Run(RunNow)
		if took := time.Since(began); took < time.Minute || took > 3*time.Minute { // it would be 17 minutes
			t.Errorf("the copy took %v of fake time", took)
		}
	})
}

func TestTimetablePausesTheCopies(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		clock := func(d time.Duration) string { return time.Now().Add(d).Local().Format("15:04") }
		w.CopyAtOnce()
		setLimits(w, `copy1 = { write = "`+clock(0)+`,pause `+clock(2*time.Minute)+`,off" }`)
		w.Write("f", Contents("f", 1000))
		w.StartAgent()
		w.Await("the second copy", 30*time.Second, func() bool { return w.GoodCopies("f") == "copy2" })
		w.Run(resume(""))
		time.Sleep(20 * time.Second)
		_, notices, err := FaultsIn(t.Context(), w.Process().Env)
		if w.GoodCopies("f") != "copy2" || len(notices) > 0 || err != nil {
			t.Fatalf("the copies are %q, and health has %v, %v", w.GoodCopies("f"), notices, err)
		}
		expectTransfer(w.Node, "copy   the end of the pause")
		w.Await("the first copy", 3*time.Minute, func() bool { return w.Ls("f").State == Releasable.String() })
	})
}

func TestValueWithTwoReadingsStaysOnlyIfInForce(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		expect := func(message string, high float64) {
			t.Helper()
			faults, _, err := FaultsIn(t.Context(), w.Process().Env)
			if !slices.ContainsFunc(faults, func(f Fault) bool {
				return strings.Contains(f.Message, message) && strings.Contains(f.Detail, "minutes or months")
			}) {
				t.Errorf("health has %v, %v, want %q", faults, err, message)
			}
			w.Run(func(_ context.Context, a *Archive) (Report, error) {
				if got := a.Dir.Policy().Release.High; got != high {
					t.Errorf("high is %v, want %v", got, high)
				}
				return Report{}, nil
			})
		}
		const log = "[log]\nkeep = '6m'\n"
		w.EditPolicy("[destinations]", log+"[destinations]", "high = 85", "high = 86")
		expect("the last good one is in force", 85)
		w.Run(func(_ context.Context, a *Archive) (Report, error) { // as release 0.7 has accepted it
			p, _ := policy.Parse([]byte(a.Dir.Policy().Text + log))
			return Report{}, a.Dir.ReplacePolicy(p)
		})
		w.EditPolicy("high = 85", "high = 87")
		expect("two readings", 87)
	})
}
