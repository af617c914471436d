// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/archive/internal/destination"
	"scoutfs/archive/internal/layout"
	"scoutfs/archive/internal/simtest"
	"scoutfs/archive/objects"
)

// cost is what a command asks of the first store.
type cost struct {
	requests  int
	listings  int // of all objects
	summaries int // that are opened
}

func costOf(p *simtest.Process) *cost {
	n, mu := new(cost), new(sync.Mutex)
	p.SetHook(func(c simtest.Call, do func() error) error {
		if c.Store == store1 && c.Op != "store.Read" {
			mu.Lock()
			if n.requests++; c.Name == destination.ObjectsPrefix {
				n.listings++
			}
			if c.Op == "store.Open" && strings.HasSuffix(plainKey(c.Name), destination.SummarySuffix) {
				n.summaries++
			}
			mu.Unlock()
		}
		return do()
	})
	return n
}

func (h *host) cost(c command) cost {
	h.t.Helper()
	p := h.Process()
	n := costOf(p)
	if err := failureOf(runIn(p, c)); err != nil {
		h.t.Fatal(err)
	}
	return *n
}

func TestCostsDoNotGrowWithObjects(t *testing.T) {
	for _, objects := range []int{5, 25} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := newSealedWorld(t, compressed, encrypted)
			w.EditPolicy("files = 50000", "files = 1")
			for i := range objects {
				w.writeText(fmt.Sprint("f", i), "data")
			}
			w.run(runNow)
			if got, want := w.cost(task("repack")), (cost{29, 1, 5}); got != want {
				t.Errorf("with %d objects a repack costs %+v, want %+v", objects, got, want)
			}
			w.Remove("f3")
			if got, want := w.cost(undelete("f3")), (cost{22, 0, 0}); got != want {
				t.Errorf("with %d objects an undelete costs %+v, want %+v", objects, got, want)
			}
		})
	}
}

func TestCostsDoNotGrowWithDumps(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		w.writeText("f", "data")
		w.run(runNow, dumpLater)
		at := w.moment()
		for _, more := range []int{1, 6} {
			w.run(slices.Repeat([]command{dumpLater}, more)...)
			got := []cost{w.cost(task("drill"))}
			for _, at := range []time.Time{{}, at} {
				p := w.emptyVolume("restored").Process()
				n := costOf(p)
				if err := failureOf(restoreVolume(p.Ctx, p.Env, []string{store1}, at, false)); err != nil {
					t.Fatal(err)
				}
				got = append(got, *n)
			}
			if want := []cost{{20, 1, 2}, {15, 1, 2}, {16, 1, 4}}; !slices.Equal(got, want) {
				t.Errorf("with %d dumps a drill and two restores cost %+v, want %+v", dumpCount(w.store1), got, want)
			}
		}
	})
}

// The leads of a search must not hide an object whose guide has gone with its dump.
func TestUndeleteAfterLossOfDump(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		oneCopy(w)
		w.run(runNow)
		before := w.store1.Keys(objects.Readable)
		w.writeText("f", "only an object has it")
		w.backUpAndRemove("f")
		w.run(dumpLater)
		for _, key := range w.store1.Keys(objects.Readable) {
			if !slices.Contains(before, key) {
				w.store1.Remove(key)
			}
		}
		for _, listings := range []int{1, 0} {
			if got := w.cost(versions("f", new([]*Version))); got.listings != listings {
				t.Errorf("a search costs %+v, want %d listings", got, listings)
			}
			w.run(dumpLater)
		}
	})
}

func TestDumpNoticesShortCompressedObject(t *testing.T) {
	for _, c := range []struct {
		prefix    string
		size      int
		condition simtest.Condition
	}{
		{destination.ObjectsPrefix, 10_000, simtest.Condition{}},
		{destination.ObjectsPrefix, 10_000, coldBucket},
		{layout.SegmentPrefix, 40_000, simtest.Condition{}},
		{layout.SegmentPrefix, 40_000, coldBucket},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := newSealedWorld(t, bothForms, compressed)
			w.EditPolicy(`# segment_size = "16G"`, `segment_size = "16K"`)
			w.store1.Set(c.condition)
			w.archiveAlone("f", c.size)
			w.run(task("dump"))
			key := w.store1.Keys(c.prefix)[0]
			w.store1.SetBytes(key, w.store1.Bytes(key)[:5000])
			w.expectFailure(task("dump"), "too short")
			w.expectState(Damaged, "f")
			w.run(runNow, task("dump"))
			w.expectState(Releasable, "f")
		})
	}
}

func TestTreeIsCut(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		const limit = 80 << 10
		w.keepDeletedFor("0")
		w.EditPolicy(`size = "256M"`, `size = "80K"`)
		for i := range 150 {
			w.Mkdir(fmt.Sprint("top/d", i%3))
			w.Symlink("target", fmt.Sprint("top/d", i%3, "/", i))
		}
		w.writeText("top/d1/f", "data")
		runLater(w, runNow)
		w.Rename("top", "moved")
		for _, suffix := range []string{"-moved.tar", "-tree.tar", "-tree.tar"} {
			w.writeText("gone", "soon")
			runLater(w, runNow)
			if w.Remove("gone"); suffix == "-tree.tar" {
				runLater(w, task("repack"))
			}
			parts := 0
			for _, key := range w.store1.Keys(destination.ObjectsPrefix) {
				if size := len(w.store1.Bytes(key)); strings.HasSuffix(key, suffix) {
					if parts++; size > limit {
						t.Errorf("%s has %d bytes", key, size)
					}
				}
			}
			if parts < 2 || parts > 7 {
				t.Errorf("%d objects end in %s", parts, suffix)
			}
		}
		expectUnpacked(t, w, nil)
	})
}
