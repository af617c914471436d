// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/btree/view"
	"scoutfs/tests/rig/simdisk"
)

func inos(lines []string) (list []string) {
	for _, line := range lines {
		list = append(list, line[:strings.IndexByte(line, ' ')])
	}
	return list
}

func TestBothWaysEqualTheModel(t *testing.T) {
	inWorld(t, func(w *world) {
		w.change(200)
		w.merge()
		w.change(100)
		v, sub := w.viewOf(w.disk.Meta), w.dirs[len(w.dirs)-1].parent
		for _, roots := range [][]string{
			{"."}, {w.dirs[1].path()}, {sub.path(), w.files[0].path(), ".", sub.path(), w.dirs[2].path()},
		} {
			for _, levels := range []int{0, 3} {
				q, model := w.query(v, Options{}, roots...), w.model(levels, roots...)
				var firsts [][]string
				for _, way := range []Way{Scan, Walk} {
					w.mustEqual(way, model, w.list(q, Want{Way: way, Levels: levels}))
					firsts = append(firsts, w.list(q, Want{Way: way, Levels: levels, Once: true}))
				}
				w.mustEqual("each inode once", slices.Compact(inos(model)), inos(firsts[0]))
				w.mustEqual("the first names", firsts[0], firsts[1])
				w.must(q.Err())
			}
		}
	})
}

func TestDuringAMerge(t *testing.T) {
	inWorld(t, func(w *world) {
		w.change(100)
		w.merge()
		w.change(100)
		w.disk.ForceMerge()
		w.change(1)
		synctest.Wait()
		steps := make(chan *simdisk.Disk, 1000)
		steps <- w.disk.Meta.Clone()
		w.disk.Meta.OnWrite(func(op simdisk.FaultOp) {
			if op.Off == block.SuperOff {
				steps <- w.disk.Meta.Clone()
			}
		})
		time.Sleep(3 * time.Minute)
		w.disk.Meta.OnWrite(nil)
		for model := w.model(0, "."); len(steps) > 0; {
			q := w.query(w.viewOf(<-steps), Options{})
			w.mustEqual("scan", model, w.list(q, Want{Way: Scan}))
			w.mustEqual("walk", model, w.list(q, Want{Way: Walk}))
		}
	})
}

func TestLargeDirectoriesAndManyLinks(t *testing.T) {
	inWorld(t, func(w *world) {
		large, small := w.mkdir(w.dirs[0], "large"), w.mkdir(w.dirs[0], "small")
		file := w.create(small, "file")
		for i := range entryBatch + 10 {
			if i%3 == 0 {
				w.link(file, large, fmt.Sprint(i))
			} else {
				w.create(large, fmt.Sprint(i))
			}
		}
		w.change(0)
		w.merge()
		disk := w.disk.Meta.Clone()
		v, model := w.viewOf(disk), w.model(0, ".")
		for _, way := range []Way{Scan, Walk} {
			w.mustEqual(way, model, w.list(w.query(v, Options{}), Want{Way: way}))
			firsts := w.list(w.query(v, Options{}), Want{Way: way, Once: true})
			w.mustEqual(way, slices.Compact(inos(model)), inos(firsts))
		}

		var reads atomic.Int64
		disk.SetFault(func(simdisk.FaultOp) error { reads.Add(1); return nil })
		cost := func(want Want, path string) int64 {
			q := w.query(v, Options{}, path)
			reads.Store(0)
			w.list(q, want)
			return reads.Load()
		}
		if part, all := cost(Want{}, "small"), cost(Want{Way: Scan}, "small"); part >= all {
			t.Errorf("a small directory costs %d reads, and a scan %d", part, all)
		}
		for path, want := range map[string]bool{"small": true, "large": false} {
			r := &run{Query: w.query(v, Options{}, path), ctx: w.t.Context()}
			walker := r.newWalker(&visitor{run: r})
			if walker.isCheap() != want {
				t.Errorf("a walk of %s is cheap: %v", path, !want)
			}
			walker.close()
		}

		q := w.query(v, Options{})
		allocs := testing.AllocsPerRun(1, func() {
			w.must(Print(w.t.Context(), q, Want{}, io.Discard, func() Printer {
				return func(b []byte, f *File) []byte { return f.AppendPath(b) }
			}))
		})
		if allocs > entryBatch/2 {
			t.Errorf("%v allocations for %d names", allocs, len(model))
		}
	})
}

func TestLongPathsSpill(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	inWorld(t, func(w *world) {
		for e := w.dirs[0]; len(w.dirs) < 40; {
			e = w.mkdir(e, strings.Repeat("d", 255))
			w.create(e, "f")
		}
		w.change(0)
		q := w.query(w.viewOf(w.disk.Meta), Options{})
		for _, way := range []Way{Scan, Walk} {
			var out bytes.Buffer
			w.must(printWithin(w.t.Context(), q, Want{Way: way}, &out, newLister, 1000))
			w.mustEqual(way, w.model(0, "."), records(&out))
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("temporary files: %v, %v", left, err)
		}
		q.Spill.Avoid = func(string) bool { return true }
		err := printWithin(w.t.Context(), q, Want{}, io.Discard, newLister, 1000)
		if err == nil || !strings.Contains(err.Error(), "TMPDIR") {
			t.Errorf("without a temporary directory: %v", err)
		}
	})
}

// Each leaf of the old view is reused in turn. A line must be true of one of the two views, and a
// file that was left alone must appear once.
func TestReusedBlocks(t *testing.T) {
	inWorld(t, func(w *world) {
		w.change(300)
		w.merge()
		old, before := w.viewOf(w.disk.Meta), w.model(0, ".")
		for range 2 {
			w.change(30)
			w.merge()
		}
		after, kept, followed := w.model(0, "."), w.leaves(w.viewOf(w.disk.Meta)), false
		for _, ref := range w.leaves(old) {
			if slices.Contains(kept, ref) {
				continue
			}
			disk := w.disk.Meta.Clone()
			v, err := view.Open(disk, old.Super())
			w.must(err)
			q := w.query(v, Options{})
			spoil(disk, ref)
			scanned, walked := w.list(q, Want{Way: Scan}), w.list(q, Want{Way: Walk})
			w.must(q.Err())
			for _, line := range scanned {
				wasThere := slices.Contains(before, line)
				if followed = followed || !wasThere; !wasThere && !slices.Contains(after, line) {
					t.Fatalf("%q never existed", line)
				}
			}
			for _, line := range before {
				for _, got := range [][]string{scanned, walked} {
					at, ok := slices.BinarySearch(got, line)
					if slices.Contains(after, line) && (!ok || at+1 < len(got) && got[at+1] == line) {
						t.Fatalf("%q is missing or repeated", line)
					}
				}
			}
		}
		if !followed {
			t.Error("no scan has followed to the newer view")
		}
	})
}

func TestDamageIsReported(t *testing.T) {
	inWorld(t, func(w *world) {
		w.change(600)
		w.merge()
		model, printed := w.model(0, "."), 0
		leaves := w.leaves(w.viewOf(w.disk.Meta))
		for _, ref := range leaves {
			for _, way := range []Way{Scan, Walk} {
				disk := w.disk.Meta.Clone()
				var log strings.Builder
				q := w.query(w.viewOf(disk), Options{Log: &log})
				spoil(disk, ref)
				got := w.list(q, Want{Way: way})
				printed += len(got)
				if slices.ContainsFunc(got, func(line string) bool { return !slices.Contains(model, line) }) {
					t.Fatalf("block %d, way %d: a line is wrong", ref.Blkno, way)
				}
				isNamed := strings.Contains(log.String(), fmt.Sprintf("block %d ", ref.Blkno))
				if len(got) < len(model) && !(isNamed && errors.Is(q.Err(), ErrIncomplete)) {
					t.Fatalf("block %d, way %d: %d of %d lines, %v: %s", ref.Blkno, way, len(got), len(model),
						q.Err(), &log)
				}
			}
		}
		if all := 2 * len(leaves) * len(model); printed < all/5 || printed == all {
			t.Errorf("%d of %d lines were printed", printed, all)
		}
	})
}

func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var screen strings.Builder
		q := &Query{o: Options{Log: &screen, Terminal: &screen}}
		q.showProgress(1, 100)
		time.Sleep(2 * time.Second)
		q.showProgress(25, 100)
		q.showProgress(26, 100)
		q.Report(errors.New("a\nb"))
		q.Report(errors.New("a\nb"))
		time.Sleep(time.Second)
		q.showProgress(30, 0)
		q.hideProgress()
		const want = "\r25 of 100 inodes, 25%, 6s left\x1b[K\r\x1b[Ka\\nb\n\r30 inodes\x1b[K\r\x1b[K"
		if screen.String() != want {
			t.Errorf("got %q, want %q", screen.String(), want)
		}
	})
}
