// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"scoutfs/format"
)

// Relocation gives new places to exposed blocks that are about to be overwritten. The new data then
// becomes part of the file in the same commit as the new version, and the write needs no commit of
// its own. It splits extents and needs space, so beyond these limits a commit is the better choice.
const (
	maxRelocatedRuns   = 16   // the limit for one file in one transaction
	maxRelocatedBlocks = 2048 // likewise: 8 MiB

	// A region of 16 MiB that has as many extents is not split any further.
	crowdedExtents = 64
	regionBlocks   = 4096
)

// protect relocates the exposed blocks of p in o.win, where mapBlocks has mapped p. It reports
// whether the step has to call noteRelocated when it has succeeded.
func (o *op) protect(s *inodeEdit, p *piece) (note bool, err error) {
	c, exposed := o.v.versions.exposure(s, o.tx.Seq())
	if !exposed || min(p.pos, s.in.Size) >= c.size { // an append writes the earlier bytes as they are
		return false, nil
	}
	from, to := p.first, min(p.last+1, blocksOf(c.size))
	// Earlier writes of this transaction have moved these blocks already.
	if c.from <= from && from < c.to {
		from = c.to
	}
	parts := 0
	for _, e := range o.win.old {
		first, end := max(e.Iblock, from), min(e.end(), to)
		// Holes and preallocated blocks have no committed data to protect, unless this transaction
		// has turned written blocks into preallocated ones.
		if first >= end || !e.mapped() || !e.written() && !c.isZeroed {
			continue
		}
		p.relocated += end - first
		if parts++; parts > extentsPerStep || c.blocks+p.relocated > maxRelocatedBlocks ||
			!c.continues(p) && c.runs >= maxRelocatedRuns {
			return false, s.exposed()
		}
		if parts == 1 {
			if err := o.checkCrowded(s, first); err != nil {
				return false, err
			}
		}
		if err := o.relocate(s, e.part(first, end)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// continues reports whether p begins in the blocks of the latest writes, or right behind them.
func (c *fileChange) continues(p *piece) bool {
	return c.from < c.to && c.from <= p.first && p.first <= c.to
}

// noteRelocated records a piece that protect has worked on.
func (o *op) noteRelocated(s *inodeEdit, p *piece) {
	o.v.versions.update(s, o.tx.Seq(), func(c *fileChange) {
		if !c.continues(p) {
			c.from, c.to = p.first, p.first
			c.runs += min(p.relocated, 1)
		}
		c.to = max(c.to, p.last+1)
		c.blocks += p.relocated
	})
}

// checkCrowded refuses to relocate block b if the file has many extents around it.
func (o *op) checkCrowded(s *inodeEdit, b uint64) error {
	b -= b % regionBlocks
	end := b + regionBlocks
	for range crowdedExtents {
		e, err := o.nextExtent(o.v.engine, s.lk, s.ino, b)
		if notFound(err) || err == nil && e.end() >= end {
			return nil
		}
		if err != nil {
			return err
		}
		b = e.end()
	}
	return s.exposed()
}

// relocate replaces the blocks of x by new ones in o.win. The caller writes all of them. The old
// blocks keep their data until the commit. If a single block stays exposed, nothing has changed.
func (o *op) relocate(s *inodeEdit, x Extent) error {
	if err := o.v.checkRange(&x); err != nil {
		return err
	}
	for b, n := x.Iblock, 0; b < x.end(); n++ {
		if n == extentsPerStep {
			return s.exposed()
		}
		blkno, got, err := o.tx.AllocData(x.end() - b)
		if isSpace(err) {
			return s.exposed()
		}
		if err != nil {
			return err
		}
		if err := o.win.set(Extent{Iblock: b, Blocks: got, Blkno: blkno}); err != nil {
			return err
		}
		b += got
	}
	return o.tx.FreeData(x.Blkno, x.Blocks)
}

// isExposed reports whether the byte at pos, which is in a written block, must not change in place.
func (o *op) isExposed(s *inodeEdit, pos uint64) bool {
	c, exposed := o.v.versions.exposure(s, o.tx.Seq())
	b := pos >> format.SmallShift
	return exposed && pos < c.size && (b < c.from || b >= c.to)
}

// relocateBlock gives the written block x a new place, stores that, and returns it. It uses o.win.
func (o *op) relocateBlock(s *inodeEdit, x Extent) (format.Blkno, error) {
	if err := o.checkCrowded(s, x.Iblock); err != nil {
		return 0, err
	}
	w := &o.win
	if err := o.load(w, o.v.engine, s.lk, s.ino, x.Iblock, x.end(), 4); err != nil {
		return 0, err
	}
	if err := o.relocate(s, x); err != nil {
		return 0, err
	}
	e := w.at(x.Iblock)
	return e.part(x.Iblock, x.end()).Blkno, o.store(w, o.tx, s.lk, s.ino)
}
