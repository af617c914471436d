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
	"scoutfs/archive/container"
	. "scoutfs/tests/rig/archiverig"
)

// foresee tries a policy with other rules in a process that may only read. It returns its text too.
func foresee(w *World, rules string, names ...string) (*Forecast, string) {
	w.T.Helper()
	head, _, _ := strings.Cut(w.PolicyInForce().Text, "\n[[rule]]")
	text := head + "\n" + strings.ReplaceAll(rules, "; ", "\n") + "\n"
	var paths []string
	for _, name := range names {
		paths = append(paths, Mounted(name))
	}
	w.Sync()
	p := w.Process()
	var f *Forecast
	r, err := RunIn(p, func(ctx context.Context, a *Archive) (r Report, _ error) {
		w.AllowOnlyReads(p)
		defer p.SetHook(nil)
		next, err := a.Dir.ParsePolicy("next", []byte(text))
		if err != nil {
			return r, err
		}
		old := a.Dir.Policy()
		a.Dir.UsePolicy(next)
		f, r, err = a.Foresee(ctx, old, paths)
		return r, err
	})
	if err := FailureOf(r, err); err != nil {
		w.T.Fatal(err)
	}
	return f, text
}

// loggedSince adds up the events of one kind, cause and destination.
func loggedSince(w *World, since time.Time, kind, cause, to string) (s Sum) {
	events, _ := readLog(w.Node, LogQuery{Since: since, Kinds: []string{kind}, Destination: to})
	for _, e := range events {
		if e.Cause == cause {
			s.Files, s.Bytes = s.Files+e.Files, s.Bytes+e.Bytes
		}
	}
	return s
}

func TestForecastComesTrue(t *testing.T) {
	const rules = `[[rule]]; path = "tmp"; no_archive = true
		[[rule]]; path = "cold"; release_after = "3d"; copies = [{ to = "copy1", keep = "2d" }, { to = "copy2" }]
		[[rule]]; copies = [{ to = "copy1" }, { to = "copy2", age = "1h" }]`
	Simulate(t, func(t *testing.T, w *World) {
		w.AddRule("name = 'single*'\ncopies = [{ to = 'copy1' }]")
		for i, name := range []string{"cold/a", "cold/read", "cold/gone", "cold/single", "single", "single-gone", "b"} {
			w.Write(name, Contents(name, 4096<<i))
		}
		w.Write("cold/empty", nil)
		w.Link("cold/a", "cold/link")
		w.Run(RunNow, Release("cold/gone"), Release("single-gone"))
		w.Mount.JumpClock(4 * oneDay)
		w.Read("cold/read")
		time.Sleep(2 * time.Minute) // a view lacks the time of a read until the mount stores it
		w.Write("young", Contents("young", 100))
		w.Write("tmp/x", Contents("x", 7))

		f, text := foresee(w, rules, ".")
		walked, _ := foresee(w, rules, "cold", "cold/a", "tmp", "single", "single-gone", "b", "young", "b")
		if describeSums(walked) != describeSums(f) {
			t.Errorf("the walk gives %s, and the view %s", describeSums(walked), describeSums(f))
		}
		const want = "{10 520299} {1 4096} {1 32768} {copy1 {1 100} {0 0} {4 61440}} " +
			"{copy2 {3 229376} {1 100} {0 0}} {1 7} {5 61440} {4 458852}"
		if got := describeSums(f); got != want {
			t.Errorf("the sums are %s, want %s", got, want)
		}
		expect := func(what string, foreseen, actual Sum) {
			t.Helper()
			if foreseen != actual {
				t.Errorf("%s: foreseen %v, but %v has happened", what, foreseen, actual)
			}
		}
		start := w.Moment()
		w.Write(container.Dir+"/policy.toml", []byte(text))
		w.Run(Task("dump"), releaseIdle)
		expect("release", f.Release, loggedSince(w, start, "release", "age", ""))
		start = w.Moment()
		w.Run(RunOnce)
		for _, d := range f.Destinations {
			expect("copy to "+d.Name, d.Copy, loggedSince(w, start, "copy", "", d.Name))
		}
		later := w.Moment()
		w.Mount.JumpClock(2 * time.Hour)
		w.Run(RunOnce, Task("dump"), releaseIdle, Task("repack"))
		expect("later release", f.ReleaseOnceCopied, loggedSince(w, start, "release", "age", ""))
		for _, d := range f.Destinations {
			expect("later copy to "+d.Name, d.CopyLater, loggedSince(w, later, "copy", "", d.Name))
			expect("expiry in "+d.Name, Sum{Files: d.Expire.Files}, loggedSince(w, start, "delete", "expiry", d.Name))
		}
	})
}

func describeSums(f *Forecast) string {
	text := fmt.Sprint(f.Sum, f.Release, f.ReleaseOnceCopied)
	for _, d := range f.Destinations {
		text += fmt.Sprint(" ", *d)
	}
	for _, r := range f.Rules {
		text += fmt.Sprint(" ", r.Sum)
	}
	return text
}

func TestForecastNamesShorterKeepDeleted(t *testing.T) {
	rule := func(settings string) string { return "[[rule]]; " + settings + "; " + bothCopies + "\n" }
	lab, raw := rule(`path = "lab"; keep_deleted = "400d"`), rule(`name = "*.raw"; keep_deleted = "90d"`)
	Simulate(t, func(t *testing.T, w *World) {
		_, text := foresee(w, lab+raw, ".")
		w.Write(container.Dir+"/policy.toml", []byte(text))
		w.Write("home/a.raw", []byte("x")) // lab has only deleted files
		for rules, want := range map[string][]string{
			lab + raw: nil,
			rule(`path = "lab"; keep_deleted = "forever"`) + raw: nil,
			rule(`path = "lab"; keep_deleted = "7d"`) + raw:      {"rule 1 (path = lab) 400"},
			rule(`path = "lab/x"`) + lab + raw:                   {"rule 1 (path = lab/x) 400"},
			rule(`path = "home"`) + lab + raw:                    {"rule 1 (path = home) 90"},
			raw:                                                  {"the default rule 400"},
		} {
			f, _ := foresee(w, rules, ".")
			var got []string
			for _, r := range f.Rules {
				if r.Former > 0 {
					got = append(got, fmt.Sprint(r.Rule, " ", r.Former/(24*60*60)))
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s\nshortens %q, want %q", rules, got, want)
			}
		}
	})
}
