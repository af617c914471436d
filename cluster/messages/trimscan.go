// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"errors"
	"fmt"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
)

// scan returns the extents of several trees of free blocks, highest first, cut to a range.
type scan struct {
	cache *block.Cache
	least format.Blkno // the first block that can be free
	start format.Blkno
	roots []format.AllocRoot
	heads []Extent // the next extent of each tree; empty at its end
}

func newScan(c *block.Cache, least format.Blkno, roots []format.AllocRoot, in Extent) (*scan, error) {
	s := &scan{cache: c, least: least, start: in.Start, roots: roots, heads: make([]Extent, len(roots))}
	for i := range roots {
		if err := s.seek(i, in.End); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// next returns an empty extent at the end.
func (s *scan) next() (x Extent, err error) {
	best := -1
	for i, head := range s.heads {
		if head.End > x.End {
			best, x = i, head
		}
	}
	if best < 0 {
		return x, nil
	}
	return x, s.seek(best, x.Start)
}

// seek finds the highest free blocks of a tree below end.
func (s *scan) seek(tree int, end format.Blkno) error {
	s.heads[tree] = Extent{}
	root := &s.roots[tree].Root
	if end <= s.start || root.Ref.IsNull() {
		return nil
	}
	// The key of an extent has its last block, so one that contains end comes after this key.
	key := format.Key{Zone: format.ZoneFreeBlkno, First: uint64(end)}
	for _, find := range []func(*block.Cache, *format.BtreeRoot, *format.Key, []byte) (btree.Item, error){
		btree.Next, btree.Prev,
	} {
		it, err := find(s.cache, root, &key, nil)
		if errors.Is(err, btree.ErrNotFound) || err == nil && it.Key.Zone != format.ZoneFreeBlkno {
			continue
		}
		if err != nil {
			return err
		}
		start, n := it.Key.FreeExtent()
		if n == 0 || start < s.least || start+format.Blkno(n) < start {
			return &format.CorruptError{Device: s.cache.Device().Name(), Blkno: root.Ref.Blkno,
				Reason: fmt.Sprintf("free extent from %d of %d blocks", start, n)}
		}
		if x := (Extent{max(start, s.start), min(start+format.Blkno(n), end)}); x.Start < x.End {
			s.heads[tree] = x
			return nil
		}
	}
	return nil
}

// FreeWithin returns the parts of the trees' extents that lie in runs. Both lists have the highest
// extent first.
func FreeWithin(c *block.Cache, runs []Extent, roots ...format.AllocRoot) ([]Extent, error) {
	return freeWithin(c, format.FirstDataBlkno, runs, roots)
}

// FreeMetaWithin is [FreeWithin] for trees of free metadata blocks.
func FreeMetaWithin(c *block.Cache, runs []Extent, roots ...format.AllocRoot) ([]Extent, error) {
	return freeWithin(c, format.FirstMetaBlkno, runs, roots)
}

func freeWithin(c *block.Cache, least format.Blkno, runs []Extent, roots []format.AllocRoot) (
	parts []Extent, err error,
) {
	if len(runs) == 0 {
		return nil, nil
	}
	s, err := newScan(c, least, roots, Extent{runs[len(runs)-1].Start, runs[0].End})
	if err != nil {
		return nil, err
	}
	for {
		x, err := s.next()
		if err != nil || x.Len() == 0 {
			return parts, err
		}
		for len(runs) > 0 && runs[0].Start >= x.End {
			runs = runs[1:]
		}
		for _, run := range runs {
			if run.End <= x.Start {
				break
			}
			parts = append(parts, Extent{max(x.Start, run.Start), min(x.End, run.End)})
		}
	}
}
