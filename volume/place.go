// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "scoutfs/alloc"

// maxPassed is how many extents a write passes to find the start of its hole.
const maxPassed = 8

// placeOf describes to the allocator the n blocks from b on, which have no place in o.win yet.
func (o *op) placeOf(s *inodeEdit, b, n uint64) (p alloc.Place, err error) {
	region := b - b%alloc.Region
	p = alloc.Place{Ino: s.ino, Iblock: b, From: b, To: region + alloc.Region}
	gap := o.win.at(b)
	var before Extent
	if b > 0 {
		before = o.win.at(b - 1)
	}
	switch {
	case before.mapped():
		p.Goal = before.part(b-1, b).Blkno + 1
	case gap.offline() > 0:
		p.From = max(gap.Iblock, region)
	default:
		p.From, err = o.holeStart(s, region, b)
	}
	p.ClosesGap = p.From == b && b+n == gap.end()
	p.FillsGap = !p.ClosesGap && gap.end() <= blocksOf(s.in.Size)
	// Behind the end of a hole, the region may have further holes that are about to be filled.
	if p.ClosesGap || gap.offline() > 0 {
		p.To = min(p.To, gap.end())
	}
	return p, err
}

// holeStart returns the first block of the hole around b, but none before from. It returns b if
// there are too many extents in between.
func (o *op) holeStart(s *inodeEdit, from, b uint64) (uint64, error) {
	for n := 0; n < maxPassed && from < b; n++ {
		e, err := o.nextExtent(o.v.engine, s.lk, s.ino, from)
		if notFound(err) || err == nil && e.Iblock >= b {
			return from, nil
		}
		if err != nil {
			return 0, err
		}
		from = e.end()
	}
	return b, nil
}
