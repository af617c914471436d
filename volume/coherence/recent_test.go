// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// TestRecentInodes: under a steady stream of files, values stay long enough, and then make room.
func TestRecentInodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept = 3000 // files in a recentTime
		var r recentInodes[int]
		for ino := range format.Ino(10 * kept) {
			time.Sleep(recentTime.Duration / kept)
			r.set(ino, 1)
			if ino < 5*kept {
				continue
			}
			last := ino - kept
			r.update(last, func(n int) int { return n + 1 })
			if got := r.get(last); got != 2 {
				t.Fatalf("inode %d has %d after its second change", last, got)
			}
			r.set(last, int(last%2))
			if r.get(last) != int(last%2) {
				t.Fatalf("inode %d has an earlier value", last)
			}
			if gone := ino - 4*kept; r.get(gone) != 0 {
				t.Fatalf("inode %d is still kept at inode %d", gone, ino)
			}
		}
		if n := testing.AllocsPerRun(100, func() { r.set(theFile, r.get(theFile)+1) }); n != 0 {
			t.Errorf("%v allocations for a change of a known inode", n)
		}
	})
}
