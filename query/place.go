// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"cmp"

	"scoutfs/btree/view/paths"
)

// place is one of the visits of an inode. That as a root has no directory.
type place struct {
	root int
	dir  *paths.Dir
	pos  uint64 // the position of the name in dir
}

// compare orders places as du(1) comes to them: root by root, depth first, and in the order of
// readdir. That decides in which directory a file with several names counts.
func (p place) compare(o place) int {
	switch {
	case p.root != o.root:
		return p.root - o.root
	case p.dir == nil || o.dir == nil:
		return p.depth() - o.depth()
	}
	for p.dir.Ino != o.dir.Ino {
		if p.dir.Depth > o.dir.Depth {
			p.dir, p.pos = p.dir.Parent, p.dir.Pos
		} else {
			o.dir, o.pos = o.dir.Parent, o.dir.Pos
		}
	}
	return cmp.Compare(p.pos, o.pos)
}

func (p place) depth() int {
	if p.dir == nil {
		return -1
	}
	return p.dir.Depth
}
