// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/env"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
)

// recording is a file that an instrument appends to, and whose header it rewrites.
type recording struct {
	*World
	turn env.Lock // guards data, and the file
	data []byte
}

func newRecording(w *World) *recording {
	r := &recording{World: w, turn: env.NewLock(1)}
	r.add(4 * format.ChunkSize)
	return r
}

func (r *recording) add(size int) {
	defer r.turn.Acquire()()
	more := Contents(fmt.Sprint(len(r.data)), size)
	r.data = append(r.data, more...)
	r.Append("f", more)
	header := fmt.Appendf(nil, "%9d", len(r.data))
	copy(r.data, header)
	r.WriteAt("f", header, 0)
}

// beside runs a command, and changes the file before each call that reads or marks it.
func (r *recording) beside(c Command) error {
	ino := r.Stat("f").Ino
	return FailureOf(RunIn(r.Hooked(func(c simtest.Call, do func() error) error {
		if c.Ino == ino && slices.Contains([]string{"ReadOnline", "ReadUnchecked", "SetHidden", "Stage"}, c.Op) {
			r.add(10)
		}
		return do()
	}), c))
}

func TestRotInRestlessFileReachesNoCopy(t *testing.T) {
	testenv.Slow(t)
	const rotsPerFile = 4
	rng := testenv.Rand(t)
	for range testenv.Bulk(200) / rotsPerFile {
		Simulate(t, func(t *testing.T, w *World) {
			r := newRecording(w)
			var rotten [][]byte
			for range rotsPerFile {
				r.add(format.ChunkSize)
				resting := len(r.data) / format.ChunkSize // the chunks below, but for the header, rest from now on
				if err := r.beside(BackUpOnly); err != nil {
					t.Fatal(err)
				}
				chunk := []int{resting - 1, 1 + rng.IntN(resting-1)}[rng.IntN(2)]
				off := chunk*format.ChunkSize + rng.IntN(format.ChunkSize)
				rotten = append(rotten, WithRotten(r.data[off:off+32], 0))
				w.Rot("f", int64(off))
				if r.beside(BackUpOnly) == nil {
					t.Errorf("a backup does not notice the rot at %d of %d", off, len(r.data))
				}
				if err := r.beside(Task("scrub")); err != nil {
					t.Fatal(err)
				}
				w.ExpectData("f", r.data)
			}
			w.Run(RunNow)
			for _, part := range rotten {
				if StoreHolds(w.Store1, part) || StoreHolds(w.Store2, part) {
					t.Error("an object has the rot")
				}
			}
			expectArchived(w, map[string][]byte{"f": r.data})
		})
	}
}

// The file rests while it is read, and changes while its object is read back.
func TestChangeAfterTheReadKeepsChecksums(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		OneCopy(w)
		r, isChanged := newRecording(w), false
		_, _ = RunIn(w.Hooked(func(c simtest.Call, do func() error) error {
			if c.Op == "SetHidden" && strings.Contains(c.Name, ".copy1.") && !isChanged {
				isChanged = true
				r.add(10)
			}
			return do()
		}), BackUpOnly)
		w.ExpectState(Pending, "f")
		w.Rot("f", 200_000)
		w.Run(Task("scrub"))
		w.ExpectData("f", r.data)
	})
}

// A process that is killed at any mark leaves no checksums by which no copy can heal.
func TestKilledCopyOfRestlessFile(t *testing.T) {
	testenv.Slow(t)
	for n, wasKilled := 1, true; wasKilled && !t.Failed(); n++ {
		Simulate(t, func(t *testing.T, w *World) {
			OneCopy(w)
			r, calls, p := newRecording(w), 0, w.Process()
			w.Run(BackUpOnly)
			r.add(10)
			ino := w.Stat("f").Ino
			p.SetHook(func(c simtest.Call, do func() error) error {
				if c.Ino == ino && c.Op == "ReadOnline" {
					r.add(10)
				}
				if c.Ino != ino || c.Op != "SetHidden" {
					return do()
				}
				if calls++; calls == n {
					defer p.Kill()
				}
				return do()
			})
			_, _ = RunIn(p, BackUpOnly)
			wasKilled = calls >= n
			w.Rot("f", 200_000)
			w.Run(Task("scrub"))
			w.ExpectData("f", r.data)
		})
	}
}

func TestMissingChecksumsAreShown(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		expect := func(want int64) {
			t.Helper()
			w.Sync()
			time.Sleep(30 * time.Second) // the totals lag
			if s, f := w.Status(), w.Ls("f"); s.UncheckedFiles != want || f.IsUnchecked != (want == 1) ||
				s.UncheckedBytes != want*f.Size {
				t.Errorf("the status has %d unchecked files, and ls has %+v", s.UncheckedFiles, f)
			}
		}
		w.Write("f", Contents("f", 500_000))
		expect(0)
		w.Run(BackUpOnly)
		w.RemoveXattr("f", format.FirstSums)
		w.Run(BackUpOnly)
		expect(1)
		w.Run(Task("scrub"))
		expect(0)
		w.Run(Release("f"))
		expect(0)
	})
}

func TestAcceptKeepsRightChecksums(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := w.ArchiveAndRot("f", 500_000, 5)
		w.Append("f", []byte("x"))
		w.Attempt(scrubAfterLoss)
		w.ExpectState(Damaged, "f")
		w.Run(accept("f"))
		w.Rot("f", 200_000)
		w.Run(Task("scrub"))
		w.ExpectData("f", append(data, 'x'))
	})
}

func TestReleaseAfterLoss(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		const count = 30
		w.AddRule("path = \"pinned\"\nno_release = true\ncopies = [{ to = \"copy1\" }]")
		w.Write("pinned", Contents("pinned", 100))
		for i := range count {
			w.Write(fmt.Sprint("dir/", i), Contents(fmt.Sprint(i), 100))
		}
		files := loseData(w)
		wipe(w.Node, WitnessPath, 0)
		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			return Report{}, a.As(ctx, "test", func(own *Parts) error { return own.Tasks.NoticeLoss(ctx) })
		})
		time.Sleep(30 * time.Second) // the totals lag
		w.ExpectState(Damaged, "current", "pinned")
		w.ExpectFault("release the archived files")
		w.ExpectFault(fmt.Sprintf(" %d in all", count+5))

		w.Run(func(ctx context.Context, a *Archive) (Report, error) {
			r, err := a.Releaser.Free(ctx, 1<<30)
			if r.Files > 0 {
				t.Errorf("an agent releases %d damaged files", r.Files)
			}
			return Report{}, err
		})
		if r, _ := w.Attempt(Release(".")); r.Files != count+2 || r.Failed != 3 {
			t.Errorf("the release: %+v", r)
		}
		w.ExpectState(Released, "current", "partly", "dir/0")
		w.ExpectState(Damaged, "changed", "new", "pinned")
		w.Attempt(scrubAfterLoss)
		w.Run(Stage("dir"), Stage("current"))
		w.ExpectData("dir/7", Contents("7", 100))
		expectLossHandled(w, files)
	})
}

func TestHealthSumsFindingsUp(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		for i := range 25 {
			w.Write(fmt.Sprint(i), bytes.Repeat([]byte{1}, 10))
		}
		w.Run(RunNow)
		for i := range 25 {
			w.Rot(fmt.Sprint(i), 0)
		}
		w.Run(Task("scrub"))
		w.ExpectFaults(slices.Concat([]string{"archive_no_agent"},
			slices.Repeat([]string{"archive_file_healed*kept in"}, 20), []string{"archive_file_healed*25 in all"})...)
	})
}

// What the device loses before the first copy goes into no copy, and waits for a decision.
func TestRotInNewDataReachesNoCopy(t *testing.T) {
	const filesPerWorld = 20
	rng := testenv.Rand(t)
	for range testenv.Size(200, 20) / filesPerWorld {
		Simulate(t, func(t *testing.T, w *World) {
			rotten := map[string][]byte{}
			for i := range filesPerWorld {
				name := fmt.Sprint("f", i)
				data := Contents(name, 100+rng.IntN([]int{5000, 300_000, 1_500_000}[i%3]))
				cut, off := rng.IntN(len(data)), rng.IntN(len(data)-32)
				w.Write(name, data[:cut])
				w.Append(name, data[cut:])
				w.Sync()
				w.Rot(name, int64(off))
				rotten[name] = WithRotten(data[off:off+32], 0)
			}
			w.ExpectFailure(RunNow, "archive accept")
			for name, part := range rotten {
				w.ExpectState(Damaged, name)
				if StoreHolds(w.Store1, part) || StoreHolds(w.Store2, part) {
					t.Errorf("an object has the rot of %s", name)
				}
			}
			w.Write("f0", []byte("written again"))
			for name := range rotten {
				if name != "f0" {
					w.Run(accept(name))
				}
			}
			w.Run(RunNow)
			w.ExpectState(Releasable, slices.Collect(maps.Keys(rotten))...)
		})
	}
}

// Only a copy that is later than the last change of a chunk heals it.
func TestRotBehindTheLastCopyIsUndecided(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		r := newRecording(w)
		w.Run(BackUpOnly)
		r.add(2 * format.ChunkSize)
		w.Sync()
		w.Rot("f", 5*format.ChunkSize)
		w.Rot("f", 2*format.ChunkSize)
		w.ExpectFailure(BackUpOnly, "differs")
		w.ExpectFailure(Task("scrub"), "archive accept")
		w.Run(accept("f"), BackUpOnly)
		w.ExpectData("f", WithRotten(r.data, 5*format.ChunkSize))
	})
}
