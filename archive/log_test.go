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
	"scoutfs/archive/container"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

const logDir = container.Dir + "/log"

func readLog(h *Node, q LogQuery) (events []Event, lost int64) {
	h.T.Helper()
	h.Run(func(ctx context.Context, a *Archive) (_ Report, err error) {
		lost, err = a.Log(ctx, q, func(e *Event) error {
			events = append(events, *e)
			return nil
		})
		return Report{}, err
	})
	return events, lost
}

// expectLog compares the kind, cause, user, host, path and bytes of each event.
func expectLog(h *Node, q LogQuery, want ...string) {
	h.T.Helper()
	events, lost := readLog(h, q)
	var got []string
	for _, e := range events {
		user := "-"
		if e.User != nil {
			user = fmt.Sprint(*e.User)
		}
		name := strings.TrimPrefix(e.Path, simtest.MountPoint+"/")
		got = append(got, fmt.Sprint(e.Kind, " ", e.Cause, " ", user, " ", e.Host, " ", name, " ", e.Bytes))
	}
	if !slices.Equal(got, want) || lost != 0 {
		h.T.Fatalf("the log has %q and lacks %d lines, want %q", got, lost, want)
	}
}

func purge(ctx context.Context, a *Archive) (Report, error) {
	return a.Task(ctx, "repack", TaskOptions{Purge: true})
}

func TestLogHasTheLifeOfAFile(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		const name = "dir/odd\n\xff%"
		data := Contents(name, 5000)
		w.As(7, 7).Write(name, data)
		w.Write("other", Contents("other", 10))
		w.Run(RunNow, Release("dir"))
		second := w.Another("second")
		agent := second.StartAgent()
		second.As(8, 8).Read(name)
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		w.Run(Release("dir"), Stage("dir"))
		w.Rot(name, 10)
		w.Run(Task("scrub"), Task("dump"))
		w.Remove(name)
		w.Run(Undelete(name))
		expectLog(second, LogQuery{Path: Mounted("dir")},
			"release command 0 first "+name+" 5000", "recall access 8 second "+name+" 5000",
			"release command 0 first "+name+" 5000", "recall stage 0 first "+name+" 5000",
			"heal scrub - first "+name+" 4096", "undelete command 0 first "+name+" 5000")
		expectLog(w.Node, LogQuery{User: new(uint32(8))}, "recall access 8 second "+name+" 5000")
		expectLog(w.Node, LogQuery{Since: w.Moment()})
	})
}

// The stores and the reader say what the sums must be.
func TestLogSumsGiveABill(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(6)
		agent := w.StartAgent()
		w.As(8, 8).ReadAt("f", 4*Piece, 1)
		time.Sleep(time.Minute)
		w.As(8, 8).Read("f")
		if err := agent.Stop(); err != nil {
			t.Fatal(err)
		}
		w.Run(Task("verify"))
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			sums, _, err := a.SumLog(ctx, LogQuery{}, nil)
			size := int64(len(data))
			want := []LogSum{
				{Kind: "copy", Files: 2, Bytes: 2 * size}, {Kind: "recall", Files: 1, Bytes: size},
				{Kind: "release", Files: 1, Bytes: size}, {Kind: "verify", Files: 4, Bytes: 4 * size},
			}
			if !slices.Equal(sums, want) {
				t.Errorf("the sums are %+v, want %+v", sums, want)
			}
			return Report{}, err
		})
	})
}

func TestFailingLogStopsNoRecall(t *testing.T) {
	testenv.Slow(t)
	for _, blow := range []string{"fails", "hangs"} {
		Simulate(t, func(t *testing.T, w *World) {
			w.Released("a", "b")
			recovery := time.Now().Add(time.Minute)
			hook := func(c simtest.Call, do func() error) error {
				if c.Op != "WriteAt" || time.Now().After(recovery) {
					return do()
				}
				if blow == "hangs" {
					time.Sleep(time.Until(recovery))
				}
				return syscall.ENOSPC
			}
			w.StartAgentIn(w.Hooked(hook))
			for _, name := range []string{"a", "b"} {
				w.Within(5 * time.Second).Read(name)
				time.Sleep(5 * time.Second)
			}
			time.Sleep(time.Minute)
			expectLog(w.Node, LogQuery{Kinds: []string{"recall"}}, "recall access 0 first a 1000",
				"recall access 0 first b 1000")
		})
	}
}

func TestLostLinesAreCounted(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.Released("a", "b")
		_, err := RunIn(w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "WriteAt" {
				return syscall.ENOSPC
			}
			return do()
		}), Stage("."))
		if err != nil {
			t.Fatal(err)
		}
		w.Append(logDir+"/"+slices.Min(w.List(logDir)), []byte("\x00\x00\n{\"half"))
		if events, lost := readLog(w.Node, LogQuery{Kinds: []string{"release"}}); len(events) != 2 || lost != 3 {
			t.Errorf("%d releases and %d lost lines, want 2 and 3", len(events), lost)
		}
	})
}

// A write that reports an error may have taken effect.
func TestRepeatedWriteLogsOnce(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Released("a")
		writes := 0
		agent := w.StartAgentIn(w.Hooked(func(c simtest.Call, do func() error) error {
			err := do()
			if c.Op == "WriteAt" {
				if writes++; writes == 1 {
					return syscall.EIO
				}
			}
			return err
		}))
		w.Read("a")
		time.Sleep(15 * time.Second)
		agent.Kill()
		w.Crash()
		expectLog(w.Another("second"), LogQuery{Kinds: []string{"recall"}}, "recall access 0 first a 1000")
	})
}

func TestLogIsBounded(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("[destinations]", "[log]\nkeep = \"1h\"\nsize = \"1M\"\n[destinations]")
		w.Released("a")
		for range 10 {
			w.Run(Stage("a"), Release("a"))
		}
		w.Run(RunOnce)
		if names := w.List(logDir); len(names) > 2 {
			t.Errorf("the log has %d files", len(names))
		}
		if mode := w.Stat(logDir).Mode & 0o777; mode != 0o700 {
			t.Errorf("the log has the mode %o", mode)
		}
		time.Sleep(time.Hour)
		w.Run(Stage("a"), RunOnce)
		expectLog(w.Node, LogQuery{}, "recall stage 0 first a 1000")
		w.EditPolicy(`keep = "1h"`, `keep = "0"`)
		w.Run(RunOnce, Release("a"))
		expectLog(w.Node, LogQuery{})
	})
}

func TestPurgeErasesPathsInTheLog(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		w.KeepDeletedFor("0")
		w.Released("a-secret", "b-stays")
		w.Remove("a-secret")
		w.Run(RunNow, purge)
		for _, name := range w.List(logDir) {
			if text := string(w.Read(logDir + "/" + name)); strings.Contains(text, "secret") {
				t.Errorf("%s has %s", name, text)
			}
		}
		expectLog(w.Node, LogQuery{Kinds: []string{"release"}}, "release command 0 first  1000",
			"release command 0 first b-stays 1000")
		deletions, _ := readLog(w.Node, LogQuery{Kinds: []string{"delete"}, Destination: "copy1"})
		if len(deletions) == 0 || deletions[0].Cause != "repack" || deletions[0].Object == "" {
			t.Errorf("the deletions are %+v", deletions)
		}
	})
}

// A bad chunk costs only its damaged lines.
func TestLogWithBadChunk(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Released("a")
		w.Sync()
		w.Rot(logDir+"/"+w.List(logDir)[0], 0)
		w.Run(Stage("a"))
		if events, lost := readLog(w.Node, LogQuery{Kinds: []string{"recall"}}); len(events) != 1 || lost != 1 {
			t.Errorf("the log has %+v, and lacks %d lines", events, lost)
		}
	})
}
