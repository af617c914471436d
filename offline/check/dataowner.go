// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"cmp"
	"fmt"
	"slices"

	"scoutfs/format"
)

// dataExtent is a run of data blocks, 4 KiB each, with its owner: a free extent tree (ino 0) or a
// file.
type dataExtent struct {
	start uint64
	n     uint64 // the upper 16 bits are the owner
	ino   format.Ino
}

const lenBits = 48

func (e *dataExtent) len() uint64 { return e.n & (1<<lenBits - 1) }
func (e *dataExtent) end() uint64 { return e.start + e.len() }
func (e *dataExtent) by() owner   { return owner(e.n >> lenBits) }

// addData records a run of data blocks inside the volume.
func (c *checker) addData(start, n uint64, by owner, ino format.Ino) {
	if ino == 0 {
		c.report.DataFree += n
	}
	if c.exact {
		c.dataExtents = append(c.dataExtents, dataExtent{start: start, n: n | uint64(by)<<lenBits, ino: ino})
	} else {
		c.coverage.add(start, n)
	}
}

func (c *checker) dataOwner(e *dataExtent) string {
	if e.ino != 0 {
		return fmt.Sprintf("inode %d", e.ino)
	}
	return c.owners.names[e.by()]
}

// checkDataOwners finds data blocks with several owners or without one. Rule 21.
func (c *checker) checkDataOwners() {
	total := c.super.TotalDataBlocks
	c.report.DataBlocks = total
	c.report.DataUsed = total - min(total, c.report.DataFree)
	if c.exact {
		c.compareDataExtents()
		return
	}
	if !c.coverage.endReading() {
		c.needsReading = true
		return
	}
	gaps, hasOverlap := c.coverage.gaps()
	c.unequal = c.unequal || hasOverlap
	for _, g := range gaps {
		c.dataGap(g.start, g.start+g.n)
	}
}

func (c *checker) compareDataExtents() {
	slices.SortFunc(c.dataExtents, func(a, b dataExtent) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.len(), b.len()), cmp.Compare(a.ino, b.ino))
	})
	next := uint64(format.FirstDataBlkno)
	var last *dataExtent
	for i := range c.dataExtents {
		e := &c.dataExtents[i]
		if e.start < next && last != nil {
			c.err(21, place{structure: c.dataOwner(e)}, "data blocks %d to %d also belong to %s", e.start,
				min(next, e.end())-1, c.dataOwner(last))
		}
		c.dataGap(next, e.start)
		if e.end() > next {
			next, last = e.end(), e
		}
	}
	c.dataGap(next, c.dataEnd)
}

// dataGap reports the blocks from start to before end, if the device has any of them.
func (c *checker) dataGap(start, end uint64) {
	end = min(end, c.dataEnd)
	if start >= end {
		return
	}
	n := end - start
	if c.lost.Load() || c.fsLost.Load() {
		c.doubt()
		return
	}
	c.report.Plan.Data = append(c.report.Plan.Data, Extent{format.Blkno(start), n})
	c.add(Leak, 21, place{structure: "data blocks"}, "%d data blocks from %d on without owner", n, start)
}
