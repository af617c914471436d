// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package paths

import (
	"slices"

	"scoutfs/format"
)

// Dir is a directory with all directories above it. It never changes, and may be kept.
type Dir struct {
	Ino    format.Ino
	Parent *Dir   // nil for the root
	Name   string // empty for the root
	Pos    uint64 // the position of the name in Parent
	Depth  int    // 0 for the root
	// Top is the nearest of the tops of [New] that is this directory or above it, or nil.
	Top *Dir

	length int // the length of the path from the root, with a slash after each name
}

// AppendPath appends the names from below top down to d, with a slash after each. top must be d or
// above it. nil stands for the root.
func (d *Dir) AppendPath(b []byte, top *Dir) []byte {
	n := d.length
	if top != nil {
		n -= top.length
	}
	start := len(b)
	b = slices.Grow(b, n)[:start+n]
	for end := len(b); end > start; d = d.Parent {
		b[end-1] = '/'
		end -= len(d.Name) + 1
		copy(b[end:], d.Name)
	}
	return b
}
