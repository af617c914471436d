// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

// WithoutFreed leaves out the search of the free blocks, which reads a sector of each.
func (o Options) WithoutFreed() Options {
	o.noFreed = true
	return o
}

// SmallBlocks makes a salvage write blocks with few items, so that a small volume gets tall trees.
func (o Options) SmallBlocks(leaf, parent int) Options {
	o.fill = [2]int{leaf, parent}
	return o
}
