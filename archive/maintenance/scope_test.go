// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	. "scoutfs/archive"
	"scoutfs/archive/maintenance"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

func taskWith(name string, o TaskOptions) Command {
	return func(ctx context.Context, a *Archive) (Report, error) { return a.Task(ctx, name, o) }
}

func TestTaskReadsOnlyTheNamedDestinations(t *testing.T) {
	for _, task := range []string{"verify", "drill"} {
		Simulate(t, func(t *testing.T, w *World) {
			data := w.ArchiveAlone("f", 100)
			w.FillNAS(100, "imported")
			w.Run(Importing(ImportOptions{}, nil), Task("dump"))
			w.Store1.Rot(data)
			only := func(names ...string) Command { return taskWith(task, TaskOptions{Destinations: names}) }
			hasRun := func() bool {
				return !w.Run(func(_ context.Context, a *Archive) (Report, error) {
					last, _, err := maintenance.LastRun(a.Dir, task)
					return Report{Time: last.Time}, err
				}).Time.IsZero()
			}
			p := w.Hooked(func(c simtest.Call, do func() error) error {
				if c.Store != "" && c.Store != Store2 {
					t.Errorf("%s makes the call %+v", task, c)
				}
				return do()
			})
			if r, err := RunIn(p, only("copy2")); FailureOf(r, err) != nil || r.Files != 1 {
				t.Errorf("%s: %+v, %v", task, r, err)
			}
			w.ExpectFailure(only("copy2", "Copy1"), "no destination 'Copy1': name one of copy1, copy2")
			w.ExpectFailure(only("copy1"), "checksum")
			if hasRun() {
				t.Errorf("a partial %s counts as the periodic one", task)
			}
			if _, _ = w.Attempt(only("copy2", "copy1")); !hasRun() {
				t.Errorf("a %s of all destinations does not count", task)
			}
		})
	}
}

func TestLogHasTheVerificationOfATree(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for _, name := range []string{"a/1", "a/sub/2", "b/3", "c/4"} { // they share their objects
			w.Write(name, Contents(name, 100))
		}
		w.Link("c/4", "b/link")
		w.Run(RunNow)
		since := w.Moment()
		paths := []string{Mounted("a"), Mounted("b")}
		w.Run(taskWith("verify", TaskOptions{Paths: paths, Destinations: []string{"copy2"}}))
		for path, want := range map[string]string{
			"a": "/mnt/a copy2 2 200", "b": "/mnt/b copy2 2 200", "c": "", ".": "/mnt/a copy2 2 200;/mnt/b copy2 2 200",
		} {
			var got []string
			w.Run(func(ctx context.Context, a *Archive) (Report, error) {
				q := LogQuery{Path: Mounted(path), Since: since, Kinds: []string{"verify"}}
				_, err := a.Log(ctx, q, func(e *Event) error {
					got = append(got, fmt.Sprint(e.Path, " ", e.Destination, " ", e.Files, e.Bytes))
					return nil
				})
				return Report{}, err
			})
			if slices.Sort(got); strings.Join(got, ";") != want {
				t.Errorf("the log of %s has %q, want %q", path, got, want)
			}
		}
	})
}
