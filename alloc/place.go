// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package alloc

import (
	"slices"

	"scoutfs/btree"
	"scoutfs/format"
)

// This file chooses where the data of a write goes. A file gets exactly the blocks that it writes.
// Small files lie side by side in the cached extent. A file gets a [runway] of its own if it begins
// with a large write, if its next block has gone to another file, or if it is written out of order.
// See doc/reference/semantics.md#data-allocation.

// All lengths are in blocks of 4 KiB.
const (
	// Region is the aligned range for which a file that is written out of order gets one runway.
	Region = 2048

	minRunway    = 64
	maxRunway    = 8192
	runwayGrowth = 8   // among many runways, a new one is this many times as long as its file
	largeFile    = 32  // cp and cat begin a large file with a write of this length
	goodRun      = 256 // a large file takes a shorter run only if there is no other

	// The tree sorts extents only by classes, so a search for room compares the first candidates.
	// It may have to pass an extent for each runway to find them.
	candidates = 32
)

// Place says for which part of a file blocks are needed. The zero value accepts any blocks.
type Place struct {
	Ino    format.Ino
	Iblock uint64       // the first block of the file that gets data
	Goal   format.Blkno // the block that would continue the extent before Iblock, or 0
	// From and To are the part of the [Region] around Iblock that later writes may fill.
	From, To uint64
	// FillsGap says that the write leaves a part of a gap before other data of the file, or a part
	// of its offline data. The rest is then expected too, in any order.
	FillsGap bool
	// ClosesGap says that the write fills all of such a gap, so that no write will continue it.
	ClosesGap bool
}

// AllocAt is [Data.Alloc] for data that is written now. It tries to keep the file in few extents.
func (d *Data) AllocAt(t *btree.Tx, p Place, want uint64) (format.Blkno, uint64, error) {
	if p.Ino == 0 {
		return d.Alloc(t, want)
	}
	if p.Goal == 0 {
		d.runways.begun[p.Ino%maxBegun] = p.Ino
	}
	f := d.runways.files[p.Ino]
	isScattered := p.FillsGap
	if f != nil {
		f.isScattered = f.isScattered || p.FillsGap
		isScattered = f.isScattered
	}
	x, err := d.takeInRunway(t, f.runwayFor(p.Iblock), p.Iblock, want)
	if err != nil || x.n > 0 {
		return x.start, x.n, err
	}
	var l *runway
	switch {
	case isScattered, p.ClosesGap && want >= largeFile:
		l, err = d.openRegion(t, p)
	case p.ClosesGap: // a runway would stay empty
	case p.Goal == 0 && want >= largeFile, p.Goal != 0 && p.Goal != d.cached.start:
		l, err = d.openRunway(t, p, want)
	}
	if err == nil {
		x, err = d.takeInRunway(t, l, p.Iblock, want)
	}
	if err != nil || x.n > 0 {
		return x.start, x.n, err
	}
	if d.cached.n == 0 {
		if err := d.refill(t, p.Iblock+want < largeFile); err != nil {
			return 0, 0, err
		}
	}
	return d.Alloc(t, want)
}

// refill continues the cached extent, or begins another one. For a small file it prefers a short
// gap, so that the long ones are left for large files.
func (d *Data) refill(t *btree.Tx, isSmall bool) error {
	x, err := d.clearAt(t, d.cached.start)
	for _, class := range [...]uint64{8, 64} {
		if isSmall && err == nil && x.n == 0 {
			x, err = d.search(t, format.KeyFreeOrder(0, class), class, class)
		}
	}
	if err == nil {
		x, err = d.takeClear(t, x.start, goodRun, dataChunk)
	}
	if err == nil {
		d.cached = x
	}
	return err
}

// Closed says that a writer has closed a file. Other files can then take its runways, unless the
// writer has only continued earlier data: a log that is opened for each line keeps its runway.
func (d *Data) Closed(ino format.Ino) {
	begun := &d.runways.begun[ino%maxBegun]
	if *begun != ino {
		return
	}
	*begun = 0
	for f := d.runways.files[ino]; f != nil && len(f.runways) > 0; {
		d.runways.drop(f.runways[0])
	}
}

// takeInRunway takes the blocks that a runway has for the file from iblock on. It returns none if l
// is nil, or if they are no longer free.
func (d *Data) takeInRunway(t *btree.Tx, l *runway, iblock, want uint64) (extent, error) {
	if l == nil {
		return extent{}, nil
	}
	x := l.from(iblock)
	free, ok, err := find(t, &d.avail, x.start)
	if err != nil {
		return extent{}, err
	}
	if !ok || free.start > x.start {
		d.runways.drop(l)
		return extent{}, nil
	}
	x.n = min(x.n, want, uint64(free.end()-x.start))
	if err := replace(t, &d.avail, free, x); err != nil {
		return extent{}, err
	}
	d.runways.use(l, x)
	return x, nil
}

// openRunway returns a new runway for a file that grows, or nil if there is no room.
func (d *Data) openRunway(t *btree.Tx, p Place, want uint64) (*runway, error) {
	// A runway costs nothing while there are few, so it gets a share of the free blocks.
	share := d.avail.TotalLen / uint64(8*(len(d.runways.byStart)+1))
	size := max(min(share, maxRunway), min(runwayGrowth*(p.Iblock+want), Region), minRunway)
	least := p.Iblock + want
	if least >= largeFile {
		least = goodRun
	}
	x, err := d.findRoom(t, p.Goal, least, size)
	if err != nil || x.n == 0 {
		return nil, err
	}
	return d.runways.add(p.Ino, p.Iblock, x, false), nil
}

// openRegion returns a new runway that has a place for the blocks around a write, so that they form
// one extent in whatever order they arrive. It returns nil if that is unlikely to pay.
func (d *Data) openRegion(t *btree.Tx, p Place) (*runway, error) {
	// Random writes to a huge file would replace its runways before they fill, and leave single
	// blocks all over the free space.
	if p.Goal == 0 && d.isCrowded() && d.runways.oldest().file.ino == p.Ino {
		return nil, nil
	}
	size := p.To - p.From
	x, err := d.findRoom(t, p.Goal, size, size)
	if err != nil || x.n == 0 || p.Goal == 0 && x.n < min(size, goodRun) {
		return nil, err
	}
	first := p.From + (p.Iblock-p.From)/x.n*x.n // a short runway covers only the part with the write
	return d.runways.add(p.Ino, first, x, true), nil
}

// isCrowded reports whether there are too many runways, or whether they cover over half of the free
// blocks of the mount.
func (d *Data) isCrowded() bool {
	return len(d.runways.byStart) >= maxRunways || d.runways.blocks > d.avail.TotalLen/2
}

// takeClear takes the result of [Data.findRoom] out of the tree.
func (d *Data) takeClear(t *btree.Tx, goal format.Blkno, least, most uint64) (extent, error) {
	x, err := d.findRoom(t, goal, least, most)
	if err == nil {
		err = RemoveExtent(t, &d.avail, x.start, x.n)
	}
	return x, err
}

// findRoom returns up to most free blocks outside of all runways, or none. It prefers those at
// goal, then a spare with least blocks, and then a long extent.
func (d *Data) findRoom(t *btree.Tx, goal format.Blkno, least, most uint64) (extent, error) {
	for d.isCrowded() {
		d.runways.drop(d.runways.oldest())
	}
	x, err := d.clearAt(t, goal)
	if err == nil && x.n == 0 {
		x, err = d.findSpare(t, least, most)
	}
	if err == nil && x.n == 0 {
		x, err = d.search(t, format.Key{Zone: format.ZoneFreeOrder}, 1, most)
	}
	return extent{x.start, min(x.n, most)}, err
}

// clearAt returns the free blocks from start on, up to the next runway.
func (d *Data) clearAt(t *btree.Tx, start format.Blkno) (extent, error) {
	if start < format.DataEdge {
		return extent{}, nil
	}
	free, ok, err := find(t, &d.avail, start)
	if err != nil || !ok || free.start > start {
		return extent{}, err
	}
	return d.runways.clearFront(extent{start, uint64(free.end() - start)}), nil
}

// findSpare returns the newest spare that still has least free blocks. What it has beyond most
// blocks stays a spare.
func (d *Data) findSpare(t *btree.Tx, least, most uint64) (extent, error) {
	ls := &d.runways
	for i, spare := range slices.Backward(ls.spares) {
		if spare.n < least {
			continue
		}
		ls.spares = slices.Delete(ls.spares, i, i+1)
		x, err := d.clearAt(t, spare.start)
		if err == nil && x.n < least {
			continue
		}
		if spare.n > most {
			ls.addSpare(extent{spare.start + format.Blkno(most), spare.n - most})
		}
		return x, err
	}
	return extent{}, nil
}

// search goes through the extents from a key on, towards the shorter classes, down to those of
// least blocks. It returns the first run outside of all runways that has enough blocks, or the
// longest of the candidates.
func (d *Data) search(t *btree.Tx, key format.Key, least, enough uint64) (best extent, _ error) {
	seen := 0
	for tries := candidates + len(d.runways.byStart); tries > 0 && seen < candidates && best.n < enough; tries-- {
		free, ok, err := lookup(t, &d.avail, &key, format.ZoneFreeOrder)
		if err != nil || !ok || format.FreeOrder(free.n) < format.FreeOrder(max(best.n, least)) {
			return best, err
		}
		x := d.runways.longestClear(free)
		if x.n > 0 {
			seen++
		}
		if x.n > best.n {
			best = x
		}
		key = format.KeyFreeOrder(free.start, free.n)
		key.Third++
	}
	return best, nil
}
