// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

func setLimits(w *World, text string) {
	w.EditPolicy("[destinations]", "[limits]\n"+text+"\n[destinations]")
}

func TestEachDestinationHasItsInterval(t *testing.T) {
	testenv.Slow(t)
	const day = 24 * time.Hour
	for limits, want := range map[string]string{
		`copy1 = { verify_every = "60d" }`:  "1 1 12 1 1 12",
		`copy1 = { verify_every = "0" }`:    "- - 2 - - 2",
		`copy2 = { verify_every = "365d" }`: "- - 1 - - 12",
	} {
		Simulate(t, func(t *testing.T, w *World) {
			setLimits(w, limits)
			w.ArchiveAlone("f", 100)
			var got []string
			for range 6 {
				w.Mount.JumpClock(60*day + time.Hour)
				w.Run(func(ctx context.Context, a *Archive) (Report, error) {
					return Report{}, a.As(ctx, "test", func(own *Parts) error {
						return own.Tasks.RunIfDue(ctx, "verify")
					})
				})
				read := ""
				for _, name := range []string{"1", "2"} {
					for _, c := range w.Ls("f").Copies {
						if c.Destination == "copy"+name && w.Mount.Now().Sub(time.Unix(c.Verified, 0)) < day {
							read += name
						}
					}
				}
				got = append(got, cmp.Or(read, "-"))
			}
			if text := strings.Join(got, " "); text != want {
				t.Errorf("%s: the copies were read as in %q, want %q", limits, text, want)
			}
		})
	}
}

func TestDrillKeepsToItsBytes(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		for i := range 10 {
			w.Write(fmt.Sprint(i), Contents("f", 1<<10))
		}
		w.Write("large", Contents("large", 4<<10))
		w.Run(RunNow)
		setLimits(w, `copy1 = { drill_bytes = "3K" }`)
		if r := w.Run(Task("drill")); r.Files != 3 || r.Bytes != 3<<10 {
			t.Errorf("the drill has restored %d files with %d bytes", r.Files, r.Bytes)
		}
		w.EditPolicy(`"3K"`, `"100"`)
		w.ExpectFailure(Task("drill"), "larger than drill_bytes")
	})
}

// The estimate is compared with what the store serves for each task.
func TestYearlyDownloads(t *testing.T) {
	const bucket = "s3://bucket/a"
	Simulate(t, func(t *testing.T, w *World) {
		w.Site.SetStore(bucket, w.Store1)
		w.EditPolicy(`"`+Store1+`"`, `"`+bucket+`"`, `drill_every = "7d"`, `drill_every = "73d"`)
		setLimits(w, `copy1 = { verify_every = "360d", drill_bytes = "600K" }`)
		for i := range 8 {
			w.Write(fmt.Sprint(i), Contents("f", 200<<10))
		}
		w.Run(RunNow, DumpLater)
		w.Sync()
		var list []Downloads
		w.Run(func(_ context.Context, a *Archive) (_ Report, err error) {
			list, err = a.YearlyDownloads()
			return Report{}, err
		})
		if len(list) != 1 || list[0].Destination != "copy1" || !list[0].ReadsBack || list[0].Dump == 0 {
			t.Fatalf("%+v", list)
		}
		for task, estimate := range map[string]int64{"verify": list[0].Verify * 360 / 365, "drill": list[0].Drill / 5} {
			before := w.Store1.Served()
			w.Run(Task(task))
			if served := w.Store1.Served() - before; estimate < served*9/10 || estimate > served*11/10 {
				t.Errorf("a %s reads %d bytes, and the estimate is %d", task, served, estimate)
			}
		}
	})
}
