// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"scoutfs/archive/objects"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
)

const sequenceSize = 4 * Piece

// releasedSequence makes 12 files of four pieces, with so many in each object. The order of their
// names differs from that of their listing.
func releasedSequence(w *World, perObject int) (names []string) {
	w.EditPolicy("files = 50000", fmt.Sprint("files = ", perObject))
	for i := range 12 {
		names = append(names, fmt.Sprint("d/f", i))
		w.Write(names[i], Contents(names[i], sequenceSize))
	}
	w.Run(RunNow, Release("."))
	return names
}

// readThrough reads files piece by piece, and returns for how many of them it had to wait.
func readThrough(h *Node, names ...string) (waits int) {
	for _, name := range names {
		start := time.Now()
		for off := int64(0); off < sequenceSize; off += Piece {
			if want := Contents(name, sequenceSize)[off:][:Piece]; !slices.Equal(h.ReadAt(name, off, Piece), want) {
				h.T.Errorf("%s differs at %d", name, off)
			}
		}
		if time.Since(start) > 0 {
			waits++
		}
	}
	return waits
}

func TestSequenceFindsFilesOnTheirWay(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		order     string
		perObject int
	}{{"listing", 12}, {"names", 12}, {"listing", 3}} {
		WithBucket(t, func(t *testing.T, w *World) {
			names := releasedSequence(w, c.perObject)
			if c.order == "names" {
				slices.Sort(names)
			}
			w.SetStreams(64)
			m := w.Mover(2)
			tables := m.CountTables(sequenceSize)
			w.StartAgentIn(m.Process)
			readThrough(w.Node, names[:3]...)
			time.Sleep(time.Millisecond)
			if n := readThrough(w.Node, names[3:]...); n != 0 {
				t.Errorf("%+v: the reader has waited for %d more files", c, n)
			}
			if n := m.Fetched.Load() - tables.Load(); n != 12*sequenceSize {
				t.Errorf("%+v: %d bytes are fetched for %d", c, n, 12*sequenceSize)
			}
		})
	}
}

func TestLimitsOfSequences(t *testing.T) {
	testenv.Slow(t)
	for name, c := range map[string]struct {
		use    func(w *World, names []string)
		online int
	}{
		"one file":           {func(w *World, names []string) { readThrough(w.Node, names[4]) }, 1},
		"files at random":    {func(w *World, names []string) { readThrough(w.Node, names[4], names[7], names[3]) }, 3},
		"from the middle on": {func(w *World, names []string) { readThrough(w.Node, names[4:6]...) }, 6},
		"only their starts": {func(w *World, names []string) {
			for _, name := range names {
				w.ReadAt(name, 0, 100)
			}
		}, 0},
		"after a long pause": {func(w *World, names []string) {
			readThrough(w.Node, names[4])
			time.Sleep(5 * time.Minute)
			readThrough(w.Node, names[5])
		}, 2},
		"above the watermark": {func(w *World, names []string) {
			w.EditPolicy("low = 80", "low = 0")
			time.Sleep(20 * time.Second)
			readThrough(w.Node, names[4:6]...)
		}, 2},
	} {
		WithBucket(t, func(t *testing.T, w *World) {
			names := releasedSequence(w, 12)
			w.StartAgent()
			c.use(w, names)
			time.Sleep(20 * time.Second)
			if n := online(w.Node, names); n != c.online {
				t.Errorf("%s: %d files are online, want %d", name, n, c.online)
			}
		})
	}
}

func TestSequenceOnTapeEndsWithItsObject(t *testing.T) {
	WithBucket(t, func(t *testing.T, w *World) {
		w.Store1.Set(simtest.Condition{Traits: objects.Traits{IsSerial: true, Drives: 1}})
		var names []string
		for i := range 12 {
			names = append(names, fmt.Sprint("d/f", i))
			w.Write(names[i], Contents(names[i], sequenceSize))
			if len(names)%4 == 0 { // a limit on files would count the archiver's own files too
				w.Run(RunNow)
			}
		}
		w.Run(Release("."))
		w.StartAgent()
		readThrough(w.Node, names[4:6]...)
		time.Sleep(20 * time.Second)
		if n := online(w.Node, names); n != 4 {
			t.Errorf("tape: %d files are online, want the 4 of one object", n)
		}
	})
}

// A reader that stops has not caused much more than it has read, and one that goes on waits seldom.
func TestSequencesGrow(t *testing.T) {
	testenv.Slow(t)
	const size = 8 << 20
	SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
		OneCopy(w)
		var names []string
		for i := range 13 {
			names = append(names, fmt.Sprintf("d/f%02d", i))
			w.Write(names[i], make([]byte, size))
		}
		w.Run(RunNow, Release("."))
		w.Store1.Set(simtest.Condition{Bandwidth: size, Traits: Bucket.Traits})
		w.StartAgent()
		for _, c := range []struct{ first, end, online int }{{0, 2, 4}, {2, 4, 4}, {4, 5, 11}} {
			for _, name := range names[c.first:c.end] {
				w.ReadAt(name, 0, 100)
				w.ReadAt(name, size-100, 100)
			}
			time.Sleep(10 * time.Second)
			if n := online(w.Node, names); n != c.online {
				t.Errorf("%d files are online after %d were read, want %d", n, c.end, c.online)
			}
		}
	})
}

// Each of four sequences would fit below the low watermark, but not all of them together.
func TestSequencesShareTheRoom(t *testing.T) {
	testenv.Slow(t)
	const dirs, asked, fitting = 4, 2, 20
	SimulateWith(t, testvolume.Options{DataSize: 1 << 30}, func(t *testing.T, w *World) {
		w.Site.PieceSize = 64 << 10
		w.Mount.Tunables.DataPreallocBlocks.Store(1)
		var names []string
		for i := range dirs * 10 {
			names = append(names, fmt.Sprintf("d%d/f%d", i/10, i%10))
			w.Write(names[i], Contents(names[i], 256<<10))
			if len(names)%10 == 0 { // files of one object would be recalled in turns
				w.Run(RunNow)
			}
		}
		w.Run(Release("."))
		w.EditPolicy("low = 80", "low = 0.5")
		w.Store1.Set(simtest.Condition{Bandwidth: 16 << 10, Traits: objects.Traits{HasRanges: true}})
		w.StartAgent()
		var readers sync.WaitGroup
		for dir := range dirs {
			readers.Go(func() {
				for _, name := range names[dir*10:][:asked] {
					for off := int64(0); off < 256<<10; off += 64 << 10 {
						w.ReadAt(name, off, 64<<10)
					}
				}
			})
		}
		readers.Wait()
		time.Sleep(time.Minute)
		// The file that a reader waits for may pass the watermark.
		if n := online(w.Node, names); n <= dirs*asked || n > fitting+dirs {
			t.Errorf("%d files are online, and %d fit", n, fitting)
		}
	})
}

// A bad copy ends the guess without a trace. The reader then gets the error by its own recall.
func TestFailureInSequence(t *testing.T) {
	testenv.Slow(t)
	WithBucket(t, func(t *testing.T, w *World) {
		names := releasedSequence(w, 12)
		w.Store1.Rot(Contents(names[7], sequenceSize))
		w.StartAgent()
		readThrough(w.Node, names[4:7]...)
		time.Sleep(20 * time.Second)
		if why := w.Ls(names[7]).Error; why != "" {
			t.Errorf("a file that no application has asked for has the error %q", why)
		}
		if err := w.Try(func(u simtest.User) { u.Read(names[7]) }); err == nil {
			t.Error("a file without a good copy was read")
		}
		readThrough(w.Node, names[8:]...)
	})
}
