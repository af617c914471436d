// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"testing"

	"scoutfs/archive/container"
	"scoutfs/format"
)

// TestOldCopyNeedsProof has a copy of version 5 with two blocks, and a file of version 7.
func TestOldCopyNeedsProof(t *testing.T) {
	const block, copySeq = format.SmallSize, 10
	grown := func(f *File) { f.Size = 3 * block }
	partlyOnline := func(f *File) { f.Online, f.Offline = block, block }
	sameSeq := func(f *File) { f.DataSeq = copySeq }
	marked := func(name, value string) func(*File) { return func(f *File) { f.takeMark(name, value) } }
	seenReleased := marked(StateMark(Released), "1")
	for _, c := range []struct {
		name   string
		facts  []func(*File)
		counts bool
	}{
		{"data_seq has not moved", []func(*File){grown, partlyOnline, sameSeq}, true},
		{"the mount has a record", []func(*File){grown, partlyOnline, marked(format.GrowthName, "5 7")}, true},
		{"an earlier release has extended it", []func(*File){grown, seenReleased}, true},
		{"a mapping has changed a piece", []func(*File){partlyOnline, marked(stagingMark, "5")}, false},
		{"the same, and longer", []func(*File){grown, partlyOnline, marked(stagingMark, "5"), seenReleased}, false},
		{"other software has changed and released it", []func(*File){seenReleased}, false},
		{"it has also appended", []func(*File){grown, seenReleased, func(f *File) { f.Offline = 3 * block }}, false},
		{"a change precedes the growth", []func(*File){grown, seenReleased, marked(format.GrowthName, "6 7")}, false},
		{"a change follows it", []func(*File){grown, seenReleased, marked(format.GrowthName, "5 6")}, false},
	} {
		f := &File{DataVersion: 7, DataSeq: copySeq + 1, Offline: 2 * block}
		f.Version, f.Size = 7, 2*block
		f.Copies = []container.Copy{{Version: 5, Size: 2 * block, DataSeq: copySeq}}
		for _, fact := range c.facts {
			fact(f)
		}
		f.adoptGrowth()
		if counts := f.Version == 5; counts != c.counts {
			t.Errorf("%s: the copy counts: %t", c.name, counts)
		}
	}
}
