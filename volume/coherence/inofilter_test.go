// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"

	"scoutfs/format"
)

func TestInodeFilter(t *testing.T) {
	var s inodeFilter
	for ino := format.Ino(1); ino < 1000; ino += 10 {
		s.add(ino)
	}
	others := 0
	for ino := format.Ino(1); ino < 1000; ino++ {
		switch {
		case ino%10 == 1 && !s.mayHave(ino):
			t.Fatalf("inode %d is missing", ino)
		case ino%10 != 1 && s.mayHave(ino):
			others++
		}
	}
	if others > 100 {
		t.Errorf("%d of 900 inodes that were not added are reported", others)
	}
}
