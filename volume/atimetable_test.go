// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"testing"

	"scoutfs/format"
)

// TestAtimeTableOverflow: many pending times start a batch early, and other times go first.
func TestAtimeTableOverflow(t *testing.T) {
	a := &atimes{many: make(chan struct{}, 1)}
	e := atime{at: format.Timespec{Sec: day}}
	for ino := range format.Ino(atimeBatch) {
		if len(a.many) != 0 {
			t.Fatalf("%d times have started a batch", ino)
		}
		a.set(ino, e, true)
	}
	for ino := range format.Ino(maxAtimes * atimeShards) {
		a.set(atimeBatch+ino, e, false)
	}
	if len(a.many) != 1 || a.pending.Load() != atimeBatch || a.n.Load() > maxAtimes*atimeShards {
		t.Errorf("%d batches, %d of %d times are pending", len(a.many), a.pending.Load(), a.n.Load())
	}
}
