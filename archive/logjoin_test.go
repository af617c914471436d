// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/auditlog"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

var recalls = LogQuery{Kinds: []string{"recall"}}

// logCommands logs as n short commands do, and returns the events in the form of expectLog.
func logCommands(h *Node, n int, path string) (want []string) {
	for i := range n {
		time.Sleep(time.Millisecond)
		h.Run(func(ctx context.Context, a *Archive) (Report, error) {
			a.Env.Record(ctx, Event{Kind: "recall", Cause: "stage", Path: path, Bytes: int64(i)})
			auditlog.New(a.Env, a.Dir).Close()
			return Report{}, nil
		})
		want = append(want, fmt.Sprint("recall stage - first ", path, " ", i))
	}
	return want
}

func pruneLog(ctx context.Context, a *Archive) (Report, error) {
	return Report{}, auditlog.New(a.Env, a.Dir).Prune(ctx)
}

func erasePaths(ctx context.Context, a *Archive) (Report, error) {
	return Report{}, auditlog.New(a.Env, a.Dir).ErasePaths(ctx)
}

// atEachCall runs a test once for each call that a command makes to a log of three small files.
// blow runs before that call, and an error of it fails that call and all later ones.
func atEachCall(t *testing.T, c Command, blow func(*World) error, check func(w *World, want []string)) {
	testenv.Slow(t)
	for at, isReached := 0, true; isReached && !t.Failed(); at++ {
		Simulate(t, func(t *testing.T, w *World) {
			want := logCommands(w.Node, 3, "secret")
			calls, isOpen := 0, false
			var failure error
			_, err := RunIn(w.Hooked(func(_ simtest.Call, do func() error) error {
				if isOpen {
					if calls++; calls == at+1 {
						failure = blow(w)
					}
				}
				if failure != nil {
					return failure
				}
				return do()
			}), func(ctx context.Context, a *Archive) (Report, error) {
				isOpen = true
				return c(ctx, a)
			})
			if err != nil && failure == nil {
				t.Fatalf("call %d: %v", at, err)
			}
			if isReached = calls > at; isReached {
				check(w, want)
			}
		})
	}
}

func running(c Command) func(*World) error {
	return func(w *World) error { w.Run(c); return nil }
}

func TestShortCommandsPushNoEventOut(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("[destinations]", "[log]\nsize = \"1M\"\n[destinations]")
		var want []string
		for range 2 {
			want = append(want, logCommands(w.Node, 20, "a")...)
			w.Run(pruneLog)
			expectLog(w.Node, recalls, want...)
		}
		if names := w.List(logDir); len(names) > 2 {
			t.Errorf("the log has the files %q", names)
		}
	})
}

func TestInterruptedJoinKeepsEachEventOnce(t *testing.T) {
	atEachCall(t, pruneLog, func(*World) error { return syscall.EIO }, func(w *World, want []string) {
		expectLog(w.Node, recalls, want...)
		time.Sleep(time.Hour)
		w.Run(pruneLog)
		expectLog(w.Node, recalls, want...)
		if names := w.List(logDir); len(names) != 1 {
			w.T.Errorf("the log has the files %q", names)
		}
	})
}

func TestTwoJoinsKeepEachEventOnce(t *testing.T) {
	late := func(w *World) error {
		time.Sleep(time.Hour) // the draft of the first join is stale then
		return running(pruneLog)(w)
	}
	atEachCall(t, pruneLog, late, func(w *World, want []string) { expectLog(w.Node, recalls, want...) })
}

func TestReaderBesideAJoinSeesEachEventOnce(t *testing.T) {
	var got []int64
	read := func(ctx context.Context, a *Archive) (Report, error) {
		got = nil
		_, err := a.Log(ctx, recalls, func(e *Event) error { got = append(got, e.Bytes); return nil })
		return Report{}, err
	}
	atEachCall(t, read, running(pruneLog), func(w *World, _ []string) {
		if !slices.Equal(got, []int64{0, 1, 2}) {
			w.T.Errorf("the reader saw the events %v", got)
		}
	})
}

func TestJoinBringsNoErasedPathBack(t *testing.T) {
	check := func(w *World, _ []string) {
		for _, name := range w.List(logDir) {
			if text := string(w.Read(logDir + "/" + name)); strings.Contains(text, "secret") {
				w.T.Errorf("%s has %s", name, text)
			}
		}
		expectLog(w.Node, recalls, "recall stage - first  0", "recall stage - first  1", "recall stage - first  2")
	}
	atEachCall(t, pruneLog, running(erasePaths), check)
	atEachCall(t, erasePaths, running(pruneLog), check)
}

// A file that is not marked as closed is also what release 0.7 and a killed process leave.
func TestJoinWaitsForTheWriter(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		want := logCommands(w.Node, 2, "a")
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			log := auditlog.New(a.Env, a.Dir)
			for range 2 {
				time.Sleep(time.Second)
				a.Env.Record(ctx, Event{Kind: "recall", Cause: "access", Path: "b"})
				want = append(want, "recall access - first b 0")
				if err := log.Flush(); err != nil {
					return Report{}, err
				}
				w.Run(pruneLog)
			}
			return Report{}, nil
		})
		for _, files := range []int{2, 1} {
			w.Run(pruneLog)
			expectLog(w.Node, recalls, want...)
			if names := w.List(logDir); len(names) != files {
				t.Errorf("the log has the files %q, want %d", names, files)
			}
			time.Sleep(26 * time.Hour)
		}
	})
}

func TestLogSaysWhereItsSizeHasCutIt(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("[destinations]", "[log]\nsize = \"1M\"\n[destinations]")
		logCommands(w.Node, 30, strings.Repeat("x", 50_000))
		w.Run(pruneLog)
		left, _ := readLog(w.Node, recalls)
		w.Run(func(_ context.Context, a *Archive) (Report, error) {
			cut, err := a.LogCut(LogQuery{})
			if len(left) == 30 || left[0].Time.Sub(cut).Round(time.Millisecond) != time.Millisecond {
				t.Errorf("the cut is at %v, and %d events are left from %v on", cut, len(left), left[0].Time)
			}
			if cut, _ := a.LogCut(LogQuery{Since: left[0].Time}); !cut.IsZero() {
				t.Errorf("a complete period is cut at %v", cut)
			}
			return Report{}, err
		})
	})
}

func TestDamagedLogFileStaysAsItIs(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		logCommands(w.Node, 3, "secret")
		w.Sync()
		name := w.List(logDir)[0]
		path := logDir + "/" + name
		w.Rot(path, int64(strings.Index(string(w.ReadUnchecked(path)), "secret"))) // the line stays valid
		rotten := string(w.ReadUnchecked(path))
		for range 2 {
			w.Run(pruneLog)
			w.ExpectFailure(erasePaths, name)
		}
		names := w.List(logDir)
		if len(names) != 2 || string(w.ReadUnchecked(path)) != rotten {
			t.Errorf("the log has the files %q, or the damaged one has changed", names)
		}
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			events, paths := 0, 0
			_, err := a.Log(ctx, recalls, func(e *Event) error {
				events, paths = events+1, paths+min(len(e.Path), 1)
				return nil
			})
			damaged := a.DamagedLogFiles()
			if events != 3 || paths != 1 || !slices.Equal(damaged, []string{Mounted(path)}) {
				t.Errorf("%d events with %d paths, and the damaged files %q", events, paths, damaged)
			}
			return Report{}, err
		})
		_, notices, err := FaultsIn(t.Context(), w.Process().Env)
		hasNotice := len(notices) == 1 && notices[0].Code == "archive_log_damaged"
		if err != nil || w.HasFault("archive_damaged") || !hasNotice {
			t.Errorf("health has %v and %v, %v", w.Faults(), notices, err)
		}
		w.Mount.JumpClock(401 * oneDay)
		w.Run(pruneLog)
		w.ExpectNames(logDir, "")
	})
}
