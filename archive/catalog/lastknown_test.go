// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"slices"
	"testing"

	"scoutfs/archive/container"
)

// A copy of the volume's devices gives the same inode numbers to other files.
func TestLastKnownTakesNoCopyOfAnotherFile(t *testing.T) {
	found := make(known)
	add := func(seq uint64, created int64, object string) {
		found.add(&container.Entry{
			Ino: 7, Seq: seq, Crtime: container.Time{created, 0}, Copies: []container.Copy{{Object: object}},
		})
	}
	add(3, 100, "new")
	add(2, 200, "foreign")
	add(1, 100, "old")
	if got := found[7].Copies; !slices.Equal(got, []container.Copy{{Object: "new"}, {Object: "old"}}) {
		t.Errorf("the file has the copies %v", got)
	}
}
