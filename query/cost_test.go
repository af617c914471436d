// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// reads returns the lines of a run, and the leaves of the main tree that it has read.
func (w *world) reads(want Want, path string) (lines []string, blocks []int64) {
	disk := w.disk.Meta.Clone()
	q := w.query(w.viewOf(disk), Options{}, path)
	leaves := w.leaves(q.View)
	var mu sync.Mutex
	disk.SetFault(func(op simdisk.FaultOp) error {
		mu.Lock()
		defer mu.Unlock()
		blkno := op.Off >> format.LargeShift
		if slices.ContainsFunc(leaves, func(ref format.BlockRef) bool { return int64(ref.Blkno) == blkno }) {
			blocks = append(blocks, blkno)
		}
		return nil
	})
	lines = w.list(q, want)
	w.must(q.Err())
	slices.Sort(blocks)
	return lines, blocks
}

// The subtree has many directories, files from all over the volume, and links to the outside.
func TestSmallSubtree(t *testing.T) {
	inWorld(t, func(w *world) {
		sub := w.mkdir(w.dirs[0], "sub")
		for i := range 40 {
			w.create(w.mkdir(sub, fmt.Sprint(i)), "file")
		}
		for i := range 40 {
			dir := w.mkdir(w.mkdir(w.dirs[0], fmt.Sprint(i)), "other")
			for range 100 {
				w.create(dir, w.name())
			}
			if file := w.files[len(w.files)-50]; i%10 == 5 {
				w.link(file, w.dirs[2+i], "link")
				w.link(file, w.dirs[42-i], "again")
			}
		}
		w.change(0)
		w.merge()
		for once, want := range map[bool]int{false: 27, true: 31} {
			scanned, all := w.reads(Want{Way: Scan, Once: once}, "sub")
			lines, blocks := w.reads(Want{Once: once}, "sub")
			w.mustEqual(once, scanned, lines)
			if len(blocks) != want {
				t.Errorf("read the blocks %v, want %d; a scan reads %d", blocks, want, len(all))
			}
		}
	})
}

// Whichever leaf is damaged, the choice of the way loses no file that a scan finds.
func TestCheapestWayBesideDamage(t *testing.T) {
	inWorld(t, func(w *world) {
		sub := w.mkdir(w.dirs[0], "sub")
		for range 700 {
			w.create(sub, w.name())
		}
		w.change(0)
		w.merge()
		for _, ref := range w.leaves(w.viewOf(w.disk.Meta)) {
			disk := w.disk.Meta.Clone()
			q := w.query(w.viewOf(disk), Options{}, "sub")
			spoil(disk, ref)
			got := w.list(q, Want{})
			if len(got) <= 700 && q.Err() == nil {
				t.Errorf("block %d: %d lines, and no error", ref.Blkno, len(got))
			}
			for _, line := range w.list(q, Want{Way: Scan}) {
				if _, ok := slices.BinarySearch(got, line); !ok {
					t.Fatalf("block %d: %q is missing", ref.Blkno, line)
				}
			}
		}
	})
}
