// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"errors"
	"slices"

	"scoutfs/btree/view"
	"scoutfs/format"
)

// A scan reads a leaf for about 64 inodes, in all goroutines. A walk has one goroutine, so it is
// cheap if it reads half as many leaves, and visits a sixteenth of the inodes.
const (
	inodesPerWalkedLeaf = 128
	entriesPerLeaf      = 8
	minWalkedLeaves     = 256
	listWeight          = 4 // the leaves of directories are read twice, and one at a time

	maxInside = 1 << 20 // limits the memory of visitor.inside
)

// isCheap reports whether a walk costs less than a scan, and finds as much. It reads only
// directories and the parents of leaves to find out, and gives up early.
func (w *walker) isCheap() bool {
	if w.isWhole() {
		return false
	}
	type place struct {
		dir   format.Ino
		pos   uint64
		depth int // the depth of the directory's entries
	}
	var stack []place
	for _, root := range w.Roots {
		stack = append(stack, place{root.Ino, 0, 1})
	}
	budget := max(w.view.Inodes()/inodesPerWalkedLeaf, minWalkedLeaves) + listWeight*uint64(len(w.Roots))
	var leaves, entries uint64
	cached := make(map[format.BlockRef]bool) // the blocks that the walk would have in its cache
	inside := make(map[format.Ino]bool)
	for len(stack) > 0 && w.ctx.Err() == nil {
		p := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if !w.reaches(p.depth) {
			continue
		}
		next, err := w.list(p.dir, p.pos)
		switch {
		case errors.As(err, new(*view.Damage)):
			return false // a scan finds the files of lost entries by their own items
		case err != nil || len(inside) == maxInside: // the walk itself deals with the failure
			inside = nil
		case inside != nil:
			inside[p.dir] = true
		}
		if next != atEnd {
			stack = append(stack, place{p.dir, next, p.depth})
		}
		for _, n := range slices.Backward(w.entries.names) {
			if n.Type == format.DirentDir {
				stack = append(stack, place{n.Ino, 0, p.depth + 1})
			}
			if len(cached) > view.CacheBlocks {
				clear(cached)
			}
			for leaf := range w.files.LeavesOf(n.Ino) {
				if !cached[leaf] {
					cached[leaf] = true
					leaves++
				}
			}
		}
		entries += uint64(len(w.entries.names))
		if leaves+listWeight*w.cache.Reads > budget || entries > budget*entriesPerLeaf {
			return false
		}
	}
	w.inside = inside
	return true
}
