// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"slices"
	"testing"

	"scoutfs/format"
)

// TestOrphanLists fills the lists of inodes to delete: they are bounded, and what was taken makes
// room.
func TestOrphanLists(t *testing.T) {
	var w orphanWork
	w.init()
	for ino := range format.Ino(maxOrphans) {
		if !w.push(ino) {
			t.Fatalf("no room for number %d", ino)
		}
	}
	if w.push(1) {
		t.Error("the queue has no bound")
	}
	got := w.take(make([]format.Ino, 0, 3))
	if !slices.Equal(got, []format.Ino{0, 1, 2}) || w.done() || !w.push(1) {
		t.Errorf("took %d", got)
	}
	inos := slices.Repeat([]format.Ino{3, 2, 3}, 1024) // the bound cuts one call short
	for range maxOrphans / 1024 {
		w.postpone(inos...)
	}
	if n := len(w.later); n != maxOrphans {
		t.Errorf("%d inodes are postponed", n)
	}
	if got := w.postponed(); !slices.Equal(got, []format.Ino{2, 3}) || len(w.postponed()) != 0 {
		t.Errorf("postponed %d", got)
	}
}
