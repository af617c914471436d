// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// billOf returns the recalled bytes by cause and user, once the agents have written their events.
func billOf(w *World) (bill map[string]int, total int) {
	time.Sleep(2 * time.Second)
	bill = make(map[string]int)
	w.Run(func(ctx context.Context, a *Archive) (Report, error) {
		_, err := a.Log(ctx, LogQuery{Kinds: []string{"recall"}}, func(e *Event) error {
			key := e.Cause
			if e.User != nil {
				key = fmt.Sprint(e.Cause, " ", *e.User)
			}
			bill[key] += int(e.Bytes)
			total += int(e.Bytes)
			return nil
		})
		return Report{}, err
	})
	return bill, total
}

func TestRestIsBilledToTheReader(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ReleaseInPieces(40)
		w.StartAgent()
		second := w.Another("second")
		time.Sleep(time.Second)
		second.StartAgent() // the first agent does the job
		second.As(8, 8).ReadAt("f", 0, 16*Piece)
		time.Sleep(10 * time.Second)
		want := map[string]int{"access 8": 31 * Piece, "prefetch 8": len(data) - 31*Piece}
		if bill, _ := billOf(w); !maps.Equal(bill, want) {
			t.Errorf("the bill is %v, want %v", bill, want)
		}
	})
}

func TestAbandonedRecallIsBilledToTheReader(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		w.Write("a", Contents("a", 1000))
		w.Write("b", Contents("b", 2000))
		w.Run(RunNow, Release("."))
		w.Store1.Set(simtest.Condition{Cold: 30 * time.Second})
		w.StartAgent()
		for i, name := range []string{"a", "b"} {
			user := w.As(uint32(8+i), 8).Within(3 * time.Second)
			if err := user.Try(func(u simtest.User) { u.Read(name) }); err == nil {
				t.Fatalf("%s is not cold", name)
			}
		}
		awaitRecallJobs(w.Node, 3*time.Minute)
		want := map[string]int{"access 8": 1000, "access 9": 2000}
		if bill, _ := billOf(w); !maps.Equal(bill, want) {
			t.Errorf("the bill is %v, want %v", bill, want)
		}
	})
}

func TestReaderOvertakesTheRest(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		data := w.ReleaseInPieces(48)
		w.StartAgent()
		w.ExpectRange(data, 0, 16*Piece)
		w.Store1.Set(simtest.Condition{Bandwidth: Piece})
		w.Await("the job", time.Minute, func() bool { return w.Stat("f").Online > 32*Piece })
		w.ExpectData("f", data)
		awaitRecallJobs(w.Node, time.Minute)
		bill, total := billOf(w)
		if total != len(data) || bill["prefetch 0"] > 3*Piece {
			t.Errorf("the bill is %v, want %d bytes, and the job must stop", bill, len(data))
		}
	})
}

func TestReaderBesideStageIsBilledOnce(t *testing.T) {
	for name, size := range NamedCases(map[string]int{"small": Piece, "in pieces": 6 * Piece}) {
		for _, lead := range []time.Duration{0, 1500 * time.Millisecond} {
			t.Run(fmt.Sprint(name, " ", lead), func(t *testing.T) {
				Simulate(t, func(t *testing.T, w *World) {
					OneCopy(w)
					w.Site.PieceSize = Piece
					data := Contents("f", size)
					w.Write("f", data)
					w.Run(RunNow, Release("f"), queueAs("request", "f"))
					w.Store1.Set(simtest.Condition{Bandwidth: Piece / 4})
					w.StartAgent()
					time.Sleep(lead)
					w.ExpectData("f", data)
					awaitRecallJobs(w.Node, time.Minute)
					if bill, total := billOf(w); total != size {
						t.Errorf("the bill is %v, want %d bytes", bill, size)
					}
				})
			})
		}
	}
}
