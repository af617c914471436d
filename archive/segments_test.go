// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/internal/state"
	"scoutfs/archive/internal/traits"
)

const segmentBytes = 2 * piece

// cutFile makes the file "f" of n segments, the last of which is short.
func (w *world) cutFile(n int) []byte {
	w.site.PieceSize = piece
	w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`, "\ncopies = ", "\nfixity = \"sha256\"\ncopies = ")
	data := contents("f", n*segmentBytes-100)
	w.Write("f", data)
	return data
}

func expectSegments(t *testing.T, s *simtest.Store, want int) {
	t.Helper()
	if keys := s.Keys(layout.SegmentPrefix); len(keys) != want {
		t.Fatalf("the store has the segments %q, want %d", keys, want)
	}
}

func isOfSegment(c simtest.Call, op string) bool {
	return c.Op == op && c.Store == store1 && strings.HasPrefix(c.Name, layout.SegmentPrefix)
}

// counting runs a command that must succeed, and counts one kind of its calls for segments of
// copy1.
func (h *host) counting(op string, c command) int {
	h.t.Helper()
	var n atomic.Int64
	p := h.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if isOfSegment(c, op) {
			n.Add(1)
		}
		return do()
	})
	if err := failureOf(runIn(p, c)); err != nil {
		h.t.Fatal(err)
	}
	return int(n.Load())
}

// interrupt runs a command until it would use segment 5 of copy1 or a later one. When all else is
// done, these calls fail, after blow has run.
func (h *host) interrupt(op string, c command, blow func(*simtest.Process)) {
	h.t.Helper()
	p := h.Process()
	p.SetHook(func(c simtest.Call, do func() error) error {
		if _, i := layout.ParseSegmentKey(plainKey(c.Name)); !isOfSegment(c, op) || i < 5 {
			return do()
		}
		time.Sleep(time.Second)
		blow(p)
		return syscall.ECONNREFUSED
	})
	if failureOf(runIn(p, c)) == nil {
		h.t.Fatal("the interrupted command succeeds")
	}
}

func TestSegmentedCopyServesAllCommands(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.cutFile(6)
		holes := append(append(contents("a", 20_000), make([]byte, 200_000)...), contents("b", 20_000)...)
		w.Write("holes", holes[:20_000])
		w.WriteAt("holes", holes[220_000:], 220_000)
		w.run(runNow)
		expectSegments(t, w.store1, 6+3)
		if c := w.ls("f").Copies[0]; c.Destination != "copy1" || c.SHA256 != fmt.Sprintf("%x", sha256.Sum256(data)) {
			t.Errorf("copy %+v", c)
		}
		fromIndexes := w.restore(false, store1)
		w.Rot("f", 3*segmentBytes)
		if r := w.run(task("scrub")); r.Objects != 1 {
			t.Errorf("the scrub has healed %d files", r.Objects)
		}
		w.Remove("lost+found/" + w.List("lost+found")[0])
		w.run(release("f"), release("holes"), task("verify"), task("drill"), task("repack"))
		fromDump := w.restore(false, store2)
		w.Remove("f")
		w.run(task("repack"), undelete("f"))
		for _, h := range []*host{w.host, fromIndexes, fromDump} {
			h.run(stage("f"), stage("holes"))
			h.expectData("f", data)
			h.expectData("holes", holes)
		}
		w.keepDeletedFor("0")
		w.Remove("f")
		w.run(task("repack"), task("verify"))
		expectSegments(t, w.store1, 3)
	})
}

func TestSegmentedCopyResumes(t *testing.T) {
	for name, blow := range map[string]func(*simtest.Process){
		"outage": func(*simtest.Process) {}, "kill": (*simtest.Process).Kill,
		"power cut": func(p *simtest.Process) { p.Host.Crash() },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				data := w.cutFile(8)
				w.keepDeletedFor("0")
				w.interrupt("store.Put", runNow, blow)
				h := w.another("second")
				time.Sleep(simLease)
				h.expectState(Pending, "f")
				h.run(task("repack"))
				expectSegments(t, w.store1, 5)
				if n := h.counting("store.Put", runNow); n != 3 {
					t.Errorf("%d segments are written, want the missing 3", n)
				}
				h.run(release("f"), task("repack"), task("verify"))
				h.interrupt("store.Open", stage("f"), (*simtest.Process).Kill)
				if n := h.counting("store.Open", stage("f")); n != 3 {
					t.Errorf("%d segments are read, want the missing 3", n)
				}
				h.expectData("f", data)
				if left := h.List(".scoutfs-archive/segments"); len(left) > 0 {
					t.Errorf("the drafts %q are left", left)
				}
			})
		})
	}
}

func TestAbandonedSegmentsAreDeleted(t *testing.T) {
	for name, c := range map[string]struct {
		change func(w *world)
		left   int
	}{
		"deleted": {func(w *world) { w.Remove("f"); w.run(runNow, task("repack")) }, 0},
		"changed": {func(w *world) { w.WriteAt("f", []byte("new"), 0); w.run(runNow) }, 8},
		// The data differs from the stored segments, and the version does not tell.
		"rotten": {func(w *world) {
			w.Rot("f", 0)
			w.store2.Set(simtest.Condition{Down: true})
			_, _ = w.try(runNow)
		}, 8},
		"full": {func(w *world) { fillUp(w.store1, segmentBytes); _, _ = w.try(runNow) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.cutFile(8)
				w.store2.Set(simtest.Condition{Down: true})
				w.interrupt("store.Put", runNow, func(*simtest.Process) {})
				w.store2.Set(simtest.Condition{})
				first := w.store1.Keys(layout.SegmentPrefix)[0]
				c.change(w)
				expectSegments(t, w.store1, c.left)
				if w.store1.Bytes(first) != nil {
					t.Errorf("%s is left", first)
				}
			})
		})
	}
}

func TestRepackSparesCopyInProgress(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.cutFile(3)
		w.keepDeletedFor("0")
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if c.Op == "store.Put" && c.Store == store1 && strings.HasSuffix(c.Name, layout.HeadSuffix) {
				if err := failureOf(w.try(task("repack"))); err != nil {
					t.Error(err)
				}
			}
			return do()
		})
		if err := failureOf(runIn(p, runNow)); err != nil {
			t.Fatal(err)
		}
		w.run(release("f"), task("verify"), stage("f"))
		w.expectData("f", data)
	})
}

func TestSegmentsMoveInParallel(t *testing.T) { expectSegmentsAtOnce(t, traits.Traits{}, 4) }

func TestSegmentsOfOneDriveMoveInTurn(t *testing.T) {
	expectSegmentsAtOnce(t, traits.Traits{IsSerial: true}, 1)
}

func expectSegmentsAtOnce(t *testing.T, store traits.Traits, want int64) {
	simulate(t, func(t *testing.T, w *world) {
		w.store1.Set(simtest.Condition{Traits: store})
		w.cutFile(8)
		for _, step := range []struct {
			op string
			do command
		}{{"store.Put", runNow}, {"store.Open", stage("f")}} {
			var running, most atomic.Int64
			p := w.Process()
			p.SetHook(func(c simtest.Call, do func() error) error {
				if isOfSegment(c, step.op) {
					running.Add(1)
					time.Sleep(time.Second)
					most.CompareAndSwap(0, running.Load())
					time.Sleep(time.Second)
					running.Add(-1)
				}
				return do()
			})
			if err := failureOf(runIn(p, step.do)); err != nil || most.Load() != want {
				t.Fatalf("%s: %d at a time, %v", step.op, most.Load(), err)
			}
			w.run(release("f"))
		}
	})
}

func TestRecallOfSegmentsStartsWhereTheApplicationWaits(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.cutFile(8)
		w.run(runNow, release("f"))
		w.startAgent()
		w.expectRange(data, 5*segmentBytes+piece+1, 10)
		if w.Stat("f").Online != piece {
			t.Errorf("%d bytes are online", w.Stat("f").Online)
		}
		w.expectData("f", data)
	})
}

func TestCopyCountsOnlyWithAllSegments(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.cutFile(4)
		w.run(runNow)
		w.store1.Remove(w.store1.Keys(layout.SegmentPrefix)[1])
		if failureOf(w.try(release("f"))) == nil || failureOf(w.emptyVolume("new").tryRestore(false, store1)) == nil {
			t.Fatal("a release or a restore accepts a copy that lacks a segment")
		}
		w.run(runNow, release("f"))

		w.store1.Rot(data[3*segmentBytes:][:32])
		if failureOf(w.try(task("verify"))) == nil {
			t.Fatal("verify accepts a rotten segment")
		}
		w.keepDeletedFor("0")
		w.run(runNow, task("verify"), task("repack")) // from the other destination
		expectSegments(t, w.store1, 4)

		w.store1.Remove(w.store1.Keys(layout.SegmentPrefix)[0])
		w.store2.Remove(w.store2.Keys(layout.SegmentPrefix)[2])
		w.run(stage("f"))
		w.expectData("f", data)
	})
}

func TestSegmentsOutlastTheirHead(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.cutFile(3)
		w.keepDeletedFor("0")
		w.run(runNow, release("f"))
		for i, s := range []*simtest.Store{w.store1, w.store2} {
			s.Remove(destination.ObjectKey(w.ls("f").Copies[i].Object))
		}
		w.expectFailure(task("repack"), "copies are gone")
		if failureOf(w.try(task("verify"))) == nil {
			t.Error("verify accepts copies without heads")
		}
		w.run(stage("f"))
		w.expectData("f", data)
	})
}

func TestWrongUploadOfSegmentDoesNotCount(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.cutFile(3)
		p := w.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			err := do()
			if isOfSegment(c, "store.Put") && bytes.Contains(w.store1.Bytes(c.Name), data[:32]) {
				w.store1.Rot(data[:32])
			}
			return err
		})
		if failureOf(runIn(p, runNow)) == nil {
			t.Fatal("the backup succeeds")
		}
		w.expectState(Pending, "f")
		w.run(runNow, task("verify"))
		expectSegments(t, w.store1, 3)
	})
}

func TestColdSegmentsAreFetchedTogether(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(coldBucket)
		data := w.cutFile(12)
		w.run(runNow, release("f"), task("verify"))
		h := w.restore(false, store2)
		w.store1.Set(simtest.Condition{Down: true})
		start := time.Now()
		h.run(stage("f"))
		if time.Since(start) > 2*coldBucket.Cold+10*time.Second {
			t.Errorf("the recall takes %v", time.Since(start))
		}
		h.expectData("f", data)
	})
}

func TestVerifyMissesColdSegment(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(coldBucket)
		w.cutFile(3)
		w.run(runNow)
		w.store2.Remove(w.store2.Keys(layout.SegmentPrefix)[1])
		w.expectFailure(task("verify"), "lacks a segment")
		w.expectState(Damaged, "f")
		w.runWithoutFetch(runNow, task("verify"))
	})
}

func TestSegmentsStayLocked(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.store2.Set(lockedBucket)
		w.cutFile(3)
		w.run(runNow)
		for range 3 {
			w.run(task("dump"))
			time.Sleep(lockTime * 3 / 4)
		}
		w.store2.RemoveUnlocked()
		expectSegments(t, w.store2, 3)
	})
}

func TestEarlierVersionWithSegments(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := w.cutFile(3)
		w.run(runNow)
		time.Sleep(time.Minute)
		then := w.Mount.Now()
		time.Sleep(time.Minute)
		w.WriteAt("f", []byte("new"), 0)
		w.run(runNow, task("repack"))
		h := w.emptyVolume("past")
		p := h.Process()
		if err := failureOf(restoreVolume(context.Background(), p.Env, []string{store1}, then, false)); err != nil {
			t.Fatal(err)
		}
		p.Kill()
		h.run(stage("f"))
		h.expectData("f", data)
	})
}

// TestNoSegmentsBesideOldAgent: an agent of release 0.2 could not recall them.
func TestNoSegmentsBesideOldAgent(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const home = ".scoutfs-archive/members/old"
		w.cutFile(3)
		w.Mkdir(home)
		w.SetXattr(home, state.NotePrefix+"member",
			fmt.Sprintf(`{"role":%q,"seen":%q}`, state.AgentRole, w.Mount.Now().Format(time.RFC3339)))
		w.run(runNow, release("f"))
		expectSegments(t, w.store1, 0)
	})
}
