// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/auditlog"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
)

func TestLogSaysWhyAQueryCannotMatch(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Write("quiet", []byte("x"))
		logCommands(w.Node, 1, "gone/file")
		expect := func(q LogQuery, isSum bool, want string) {
			t.Helper()
			_, err := w.Attempt(func(ctx context.Context, a *Archive) (Report, error) {
				if _, err := a.Log(ctx, q, func(*Event) error { return nil }); err != nil {
					return Report{}, err
				}
				return Report{}, a.ExplainNoEvents(ctx, q, isSum)
			})
			if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%+v: %v, want %q", q, err, want)
			}
		}
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			a.Env.Record(ctx, Event{Kind: "copy", Destination: "retired"})
			return Report{}, auditlog.New(a.Env, a.Dir).Flush()
		})
		for _, sound := range []LogQuery{
			{Destination: "copy2"},
			{Destination: "retired", Kinds: []string{"heal"}},
			{Path: Mounted("quiet"), Kinds: []string{"verify", "heal"}},
			{Path: Mounted("gone"), Kinds: []string{"heal"}},
		} {
			expect(sound, false, "")
		}
		for want, q := range map[string]LogQuery{
			"name one of copy1, copy2": {Destination: "Copy1"},
			"check its spelling":       {Path: Mounted("quite")},
			"name no file":             {Path: Mounted("quiet"), Kinds: []string{"copy"}},
			"has named this path":      {Path: Mounted("quiet"), Kinds: []string{"verify"}},
			"name no destination":      {Destination: "copy1", Kinds: []string{"release"}},
			"name no user":             {User: new(uint32(0)), Kinds: []string{"policy"}},
			"in the future":            {Since: time.Now().Add(time.Hour)},
			"keeps no older events":    {Until: time.Now().AddDate(-2, 0, 0)},
		} {
			expect(q, false, want)
		}
		expect(LogQuery{Kinds: []string{"pause"}}, true, "leave out --by")
		w.EditPolicy("[destinations]", "[log]\nkeep = \"0\"\n[destinations]")
		expect(LogQuery{}, false, "switched off")
	})
}

func TestLogSumsByGroupAndProject(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for i, name := range []string{"a", "b", "c"} {
			w.Write(name, Contents(name, 1000))
			w.Chown(name, 7, uint32(20+i/2))
			ino := w.Stat(name).Ino
			w.Run(func(_ context.Context, a *Archive) (Report, error) {
				x := format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: uint64(min(i, 1) * 5)}
				return Report{}, a.Env.Volume.SetAttrX(ino, x)
			})
		}
		w.Run(RunNow, Release("."), Stage("."))
		for by, want := range map[string]string{"group": "20 0 2000;21 0 1000;", "project": "- 0 1000;- 5 2000;"} {
			w.Run(func(ctx context.Context, a *Archive) (Report, error) {
				sums, _, err := a.SumLog(ctx, recalls, []string{by})
				got := ""
				for _, s := range sums {
					group := "-"
					if s.Group != nil {
						group = fmt.Sprint(*s.Group)
					}
					got += fmt.Sprintf("%s %d %d;", group, s.Project, s.Bytes)
				}
				if got != want {
					t.Errorf("by %s: %s, want %s", by, got, want)
				}
				return Report{}, err
			})
		}
	})
}

func TestLogHasPauses(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		end := time.Now().Add(time.Hour)
		for _, change := range []func(*Archive) error{
			func(a *Archive) error { return a.Resume("") }, // changes nothing
			func(a *Archive) error { return a.Pause(Pause{Until: end}) },
			func(a *Archive) error { return a.Resume("copy2") },
			func(a *Archive) error { return a.Resume("") },
		} {
			time.Sleep(time.Second)
			w.Run(func(_ context.Context, a *Archive) (Report, error) { return Report{}, change(a) })
		}
		const pause, resume = "pause command 0 first  0", "resume command 0 first  0"
		expectLog(w.Node, LogQuery{}, pause, resume, resume)
		expectLog(w.Node, LogQuery{Destination: "copy1"}, pause, resume)
		if events, _ := readLog(w.Node, LogQuery{}); !events[0].Until.Equal(end) {
			t.Errorf("the pause lasts until %v", events[0].Until)
		}
	})
}

func TestLogHasEachEditOfThePolicyOnce(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.EditPolicy("[destinations]", "[log]\nkeep = \"1d\"\n[destinations]")
		w.Faults() // health is the first to notice this edit
		time.Sleep(time.Second)
		w.EditPolicy(`keep = "1d"`, `keep = "2d"`)
		w.Status()
		w.StartAgent()
		w.Another("second").StartAgent()
		for _, edit := range [][]string{{`keep = "2d"`, `keep = "faulty"`}, {`keep = "faulty"`, `keep = "1d"`}} {
			w.EditPolicy(edit...)
			time.Sleep(10 * time.Second)
		}
		events, _ := readLog(w.Node, LogQuery{Kinds: []string{"policy"}})
		var got []string
		for _, e := range events {
			got = append(got, fmt.Sprint(e.Removed, e.Added))
		}
		want := []string{`[] [[log] keep = "1d"]`, `[keep = "1d"] [keep = "2d"]`, `[keep = "2d"] [keep = "1d"]`}
		if !slices.Equal(got, want) {
			t.Errorf("the edits are %q, want %q", got, want)
		}
	})
}
