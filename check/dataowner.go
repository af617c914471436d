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
	if c.dataUsed.HasAny(start, n) {
		c.unequal = true
	}
	c.dataUsed.Add(start, n)
	if c.exact {
		c.dataExtents = append(c.dataExtents, dataExtent{start: start, n: n | uint64(by)<<lenBits, ino: ino})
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
		if e.end() > next {
			next, last = e.end(), e
		}
	}
	total := c.super.TotalDataBlocks
	for start, n := range c.dataUsed.Runs(uint64(format.FirstDataBlkno), total, false) {
		c.dataGap(start, n)
	}
	c.report.DataBlocks = total
	c.report.DataUsed = total - min(total, c.report.DataFree)
}

func (c *checker) dataGap(start, n uint64) {
	if c.lost.Load() || c.fsLost.Load() {
		c.doubt()
		return
	}
	c.report.Plan.Data = append(c.report.Plan.Data, Extent{format.Blkno(start), n})
	c.add(Leak, 21, place{structure: "data blocks"}, "%d data blocks from %d on without owner", n, start)
}
