// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

func TestSegmentedCopyServesAllCommands(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.CutFile(6)
		holes := append(append(Contents("a", 20_000), make([]byte, 200_000)...), Contents("b", 20_000)...)
		w.Write("holes", holes[:20_000])
		w.WriteAt("holes", holes[220_000:], 220_000)
		w.Run(RunNow)
		ExpectSegments(t, w.Store1, 6+3)
		if c := w.Ls("f").Copies[0]; c.Destination != "copy1" || c.SHA256 != fmt.Sprintf("%x", sha256.Sum256(data)) {
			t.Errorf("copy %+v", c)
		}
		fromIndexes := w.Restore(false, Store1)
		w.Rot("f", 3*SegmentBytes)
		if r := w.Run(Task("scrub")); r.Objects != 1 {
			t.Errorf("the scrub has healed %d files", r.Objects)
		}
		w.Remove("lost+found/" + w.List("lost+found")[0])
		w.Run(Release("f"), Release("holes"), Task("verify"), Task("drill"), Task("repack"))
		fromDump := w.Restore(false, Store2)
		w.Remove("f")
		w.Run(Task("repack"), Undelete("f"))
		for _, h := range []*Node{w.Node, fromIndexes, fromDump} {
			h.Run(Stage("f"), Stage("holes"))
			h.ExpectData("f", data)
			h.ExpectData("holes", holes)
		}
		w.KeepDeletedFor("0")
		w.Remove("f")
		w.Run(Task("repack"), Task("verify"))
		ExpectSegments(t, w.Store1, 3)
	})
}

func TestSegmentedCopyResumes(t *testing.T) {
	testenv.Slow(t)
	for name, blow := range map[string]func(*simtest.Process){
		"outage": func(*simtest.Process) {}, "kill": (*simtest.Process).Kill,
		"power cut": func(p *simtest.Process) { p.Host.Crash() },
	} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				data := w.CutFile(8)
				w.KeepDeletedFor("0")
				w.Interrupt("store.Put", RunNow, blow)
				h := w.Another("second")
				time.Sleep(SimLease)
				h.ExpectState(Pending, "f")
				h.Run(Task("repack"))
				ExpectSegments(t, w.Store1, 5)
				if n := h.Counting("store.Put", RunNow); n != 3 {
					t.Errorf("%d segments are written, want the missing 3", n)
				}
				h.Run(Release("f"), Task("repack"), Task("verify"))
				h.Interrupt("store.Open", Stage("f"), (*simtest.Process).Kill)
				if n := h.Counting("store.Open", Stage("f")); n != 3 {
					t.Errorf("%d segments are read, want the missing 3", n)
				}
				h.ExpectData("f", data)
				if left := h.List(".scoutfs-archive/segments"); len(left) > 0 {
					t.Errorf("the drafts %q are left", left)
				}
			})
		})
	}
}

// attemptWithout runs a pass while a store is down, so that only the other copy reads data.
func attemptWithout(w *World, s *simtest.Store) {
	s.Set(simtest.Condition{Down: true})
	_, _ = w.Attempt(RunNow)
	s.Set(simtest.Condition{})
}

func TestAbandonedSegmentsAreDeleted(t *testing.T) {
	for name, c := range NamedCases(map[string]struct {
		change func(w *World)
		left   int
	}{
		"deleted":   {func(w *World) { w.Remove("f"); w.Run(RunNow, Task("repack")) }, 0},
		"changed":   {func(w *World) { w.WriteAt("f", []byte("new"), 0); w.Run(RunNow) }, 8},
		"bad chunk": {func(w *World) { w.Rot("f", 0); attemptWithout(w, w.Store2) }, 0},
		// A file that is marked as damaged is not read again, so its segments stay for now.
		"bad chunk that the other copy finds": {func(w *World) {
			w.Rot("f", 0)
			attemptWithout(w, w.Store1)
			_, _ = w.Attempt(RunNow)
			ExpectSegments(w.T, w.Store1, 5)
			w.Remove("f")
			w.Run(RunNow, Task("repack"))
		}, 0},
		// The data differs from the stored segments, and neither the version nor a checksum tells.
		"rotten": {func(w *World) {
			w.RemoveXattr("f", format.FirstSums)
			w.Rot("f", 0)
			attemptWithout(w, w.Store2)
		}, 8},
		"full": {func(w *World) { FillUp(w.Store1, SegmentBytes); _, _ = w.Attempt(RunNow) }, 0},
	}) {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.CutFile(8)
				w.Store2.Set(simtest.Condition{Down: true})
				w.Interrupt("store.Put", RunNow, func(*simtest.Process) {})
				w.Store2.Set(simtest.Condition{})
				first := w.Store1.Keys(container.SegmentPrefix)[0]
				c.change(w)
				ExpectSegments(t, w.Store1, c.left)
				if w.Store1.Bytes(first) != nil {
					t.Errorf("%s is left", first)
				}
			})
		})
	}
}

func TestRepackSparesCopyInProgress(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.CutFile(3)
		w.KeepDeletedFor("0")
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Put" && c.Store == Store1 && strings.HasSuffix(c.Name, container.HeadSuffix) {
				if err := FailureOf(w.Attempt(Task("repack"))); err != nil {
					t.Error(err)
				}
			}
			return do()
		})
		if err := FailureOf(RunIn(p, RunNow)); err != nil {
			t.Fatal(err)
		}
		w.Run(Release("f"), Task("verify"), Stage("f"))
		w.ExpectData("f", data)
	})
}

func TestSegmentsMoveInParallel(t *testing.T) { expectSegmentsAtOnce(t, objects.Traits{}, 4) }

func TestSegmentsOfOneDriveMoveInTurn(t *testing.T) {
	testenv.Slow(t)
	expectSegmentsAtOnce(t, objects.Traits{IsSerial: true}, 1)
}

func expectSegmentsAtOnce(t *testing.T, store objects.Traits, want int64) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store1.Set(simtest.Condition{Traits: store})
		w.CutFile(8)
		for _, step := range []struct {
			op string
			do Command
		}{{"store.Put", RunNow}, {"store.Open", Stage("f")}} {
			var running, most atomic.Int64
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if IsOfSegment(c, step.op) {
					running.Add(1)
					time.Sleep(time.Second)
					most.CompareAndSwap(0, running.Load())
					time.Sleep(time.Second)
					running.Add(-1)
				}
				return do()
			})
			if err := FailureOf(RunIn(p, step.do)); err != nil || most.Load() != want {
				t.Fatalf("%s: %d at a time, %v", step.op, most.Load(), err)
			}
			w.Run(Release("f"))
		}
	})
}

func TestRecallOfSegmentsStartsWhereTheApplicationWaits(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.CutFile(8)
		w.Run(RunNow, Release("f"))
		w.StartAgent()
		w.ExpectRange(data, 5*SegmentBytes+Piece+1, 10)
		if w.Stat("f").Online != Piece {
			t.Errorf("%d bytes are online", w.Stat("f").Online)
		}
		w.ExpectData("f", data)
	})
}

func TestCopyCountsOnlyWithAllSegments(t *testing.T) {
	testenv.Slow(t)
	Simulate(t, func(t *testing.T, w *World) {
		data := w.CutFile(4)
		w.Run(RunNow)
		w.Store1.Remove(w.Store1.Keys(container.SegmentPrefix)[1])
		if FailureOf(w.Attempt(Release("f"))) == nil ||
			FailureOf(w.EmptyVolume("new").TryRestore(false, Store1)) == nil {
			t.Fatal("a release or a restore accepts a copy that lacks a segment")
		}
		w.Run(RunNow, Release("f"))

		w.Store1.Rot(data[3*SegmentBytes:][:32])
		if FailureOf(w.Attempt(Task("verify"))) == nil {
			t.Fatal("verify accepts a rotten segment")
		}
		w.KeepDeletedFor("0")
		w.Run(RunNow, Task("verify"), Task("repack")) // from the other destination
		ExpectSegments(t, w.Store1, 4)

		w.Store1.Remove(w.Store1.Keys(container.SegmentPrefix)[0])
		w.Store2.Remove(w.Store2.Keys(container.SegmentPrefix)[2])
		w.Run(Stage("f"))
		w.ExpectData("f", data)
	})
}

func TestSegmentsOutlastTheirHead(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.CutFile(3)
		w.KeepDeletedFor("0")
		w.Run(RunNow, Release("f"))
		for i, s := range []*simtest.Store{w.Store1, w.Store2} {
			s.Remove(destination.ObjectKey(w.Ls("f").Copies[i].Object))
		}
		w.ExpectFailure(Task("repack"), "copies are gone")
		if FailureOf(w.Attempt(Task("verify"))) == nil {
			t.Error("verify accepts copies without heads")
		}
		w.Run(Stage("f"))
		w.ExpectData("f", data)
	})
}

func TestWrongUploadOfSegmentDoesNotCount(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.CutFile(3)
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			err := do()
			if IsOfSegment(c, "store.Put") && bytes.Contains(w.Store1.Bytes(c.Name), data[:32]) {
				w.Store1.Rot(data[:32])
			}
			return err
		})
		if FailureOf(RunIn(p, RunNow)) == nil {
			t.Fatal("the backup succeeds")
		}
		w.ExpectState(Pending, "f")
		w.Run(RunNow, Task("verify"))
		ExpectSegments(t, w.Store1, 3)
	})
}

func TestColdSegmentsAreFetchedTogether(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(ColdBucket)
		data := w.CutFile(12)
		w.Run(RunNow, Release("f"), Task("verify"))
		h := w.Restore(false, Store2)
		w.Store1.Set(simtest.Condition{Down: true})
		start := time.Now()
		h.Run(Stage("f"))
		if time.Since(start) > 2*ColdBucket.Cold+10*time.Second {
			t.Errorf("the recall takes %v", time.Since(start))
		}
		h.ExpectData("f", data)
	})
}

func TestVerifyMissesColdSegment(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(ColdBucket)
		w.CutFile(3)
		w.Run(RunNow)
		w.Store2.Remove(w.Store2.Keys(container.SegmentPrefix)[1])
		w.ExpectFailure(Task("verify"), "lacks a segment")
		w.ExpectState(Damaged, "f")
		w.RunWithoutFetch(RunNow, Task("verify"))
	})
}

func TestSegmentsStayLocked(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		w.Store2.Set(LockedBucket)
		w.CutFile(3)
		w.Run(RunNow)
		for range 3 {
			w.Run(Task("dump"))
			time.Sleep(LockTime * 3 / 4)
		}
		w.Store2.RemoveUnlocked()
		ExpectSegments(t, w.Store2, 3)
	})
}

func TestEarlierVersionWithSegments(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.CutFile(3)
		w.Run(RunNow)
		time.Sleep(time.Minute)
		then := w.Mount.Now()
		time.Sleep(time.Minute)
		w.WriteAt("f", []byte("new"), 0)
		w.Run(RunNow, Task("repack"))
		h := w.EmptyVolume("past")
		p := h.Process()
		if err := FailureOf(RestoreIn(context.Background(), p.Env, []string{Store1}, then, false)); err != nil {
			t.Fatal(err)
		}
		p.Kill()
		h.Run(Stage("f"))
		h.ExpectData("f", data)
	})
}
