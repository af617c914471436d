// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"hash/maphash"
	"maps"
	"math"
	"math/bits"
	"slices"
)

// Each data block must have one owner. A set of all blocks would grow with the device, so the check
// counts edges instead: +1 where an extent starts, and -1 where it ends. If the extents cover the
// device exactly once, each end is the start of another extent, and all edges cancel each other.
// The edges that remain are those of gaps and of overlaps.
//
// An edge has to be kept until its partner arrives. So a reading keeps only the edges in a window,
// which shrinks until they fit. The first reading also adds up a hash of all edges for each region
// of the device. Further readings are needed only for regions behind the window whose sum is not 0.

const (
	maxOpenEdges   = 1 << 20 // they take about 40 MiB
	maxRegionBits  = 20      // the sums take up to 8 MiB
	minRegionShift = 15
)

// coverage finds the blocks that have no owner, and notices those with several.
type coverage struct {
	first, end uint64 // the blocks that need an owner
	maxOpen    int

	seed  maphash.Seed // is random, so that no volume can be crafted to have the sum 0
	shift int          // turns a block into its region
	sums  []uint64     // by region; complete after the first reading

	from, to uint64           // the window of this reading; from is 0 only in the first one
	open     map[uint64]int64 // the edges in the window that have no partner so far
	lone     []edge           // the edges before the window that have no partner, in ascending order
}

// edge says by how much the number of owners changes at a block.
type edge struct {
	block  uint64
	change int64
}

func newCoverage(first, end uint64, maxOpen int) *coverage {
	shift := max(minRegionShift, bits.Len64(end)-maxRegionBits)
	c := &coverage{
		first: first, end: max(first, end), maxOpen: maxOpen, seed: maphash.MakeSeed(), shift: shift,
	}
	c.sums = make([]uint64, c.end>>shift+1)
	c.beginReading(0)
	return c
}

func (c *coverage) beginReading(from uint64) {
	c.from = from
	c.to = math.MaxUint64
	c.open = make(map[uint64]int64)
	// These two are the partners of the first and the last extent.
	c.addEdge(c.first, -1)
	c.addEdge(c.end, +1)
}

// add records an owner of n blocks, and ignores those behind the end.
func (c *coverage) add(start, n uint64) {
	if start < c.end {
		c.addEdge(start, +1)
		c.addEdge(start+min(n, c.end-start), -1)
	}
}

func (c *coverage) addEdge(block uint64, change int64) {
	sum := &c.sums[block>>c.shift]
	if c.from == 0 {
		*sum += uint64(change) * maphash.Comparable(c.seed, block)
	} else if *sum == 0 {
		return
	}
	if block < c.from || block >= c.to {
		return
	}
	change += c.open[block]
	if change == 0 {
		delete(c.open, block)
		return
	}
	c.open[block] = change
	if len(c.open) > c.maxOpen {
		c.halveWindow()
	}
}

func (c *coverage) halveWindow() {
	blocks := slices.Sorted(maps.Keys(c.open))
	c.to = blocks[len(blocks)/2]
	maps.DeleteFunc(c.open, func(block uint64, _ int64) bool { return block >= c.to })
}

// endReading reports whether all edges without a partner are known. Otherwise the caller has to add
// all extents again.
func (c *coverage) endReading() (isComplete bool) {
	for _, block := range slices.Sorted(maps.Keys(c.open)) {
		c.lone = append(c.lone, edge{block, c.open[block]})
	}
	if c.to > c.end || !slices.ContainsFunc(c.sums[c.to>>c.shift:], func(sum uint64) bool { return sum != 0 }) {
		return true
	}
	c.beginReading(c.to)
	return false
}

// gaps returns the runs of blocks without an owner, and reports whether a block has several. It
// follows the last reading.
func (c *coverage) gaps() (list []run, hasOverlap bool) {
	owners, start := int64(1), uint64(0)
	for _, e := range c.lone {
		if owners == 0 {
			list = append(list, run{start, e.block - start})
		}
		owners += e.change
		start = e.block
		if owners != 0 && owners != 1 {
			return nil, true
		}
	}
	return list, false
}
