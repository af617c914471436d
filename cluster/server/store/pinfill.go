// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"errors"
	"math/bits"
	"slices"

	"scoutfs/alloc"
	"scoutfs/btree"
	"scoutfs/format"
)

// takeUnheldLocked takes at most want blocks that no pin holds from the trees of free extents. If
// there are none it ends pins. So it fails only where [alloc.TakeExtent] would for both trees.
func (s *Store) takeUnheldLocked(t *btree.Tx, want uint64) (start format.Blkno, n uint64, err error) {
	for len(s.pinsLocked()) > 0 && s.freeMetaLocked() > 0 {
		root, start, n, err := s.findUnheldLocked(want)
		switch {
		case err != nil:
			s.dropPinsLocked()
		case n == 0:
			most := slices.MaxFunc(s.pins, func(a, b *Pin) int { return cmp.Compare(a.nrHeld, b.nrHeld) })
			most.end(PinLowSpace)
		default:
			if err := alloc.RemoveExtent(t, root, start, n); err != nil {
				return 0, 0, err
			}
			for _, p := range s.pins {
				for i := range format.Blkno(n) {
					p.free.add(start + i)
				}
			}
			return start, n, nil
		}
	}
	return s.takeLocked(t, want)
}

// findUnheldLocked finds a run of at most want free blocks that no pin holds; n is 0 if there is
// none. Each search continues where the last one in that tree stopped, so that held extents are
// passed only once in each round through the device.
func (s *Store) findUnheldLocked(want uint64) (root *format.AllocRoot, start format.Blkno, n uint64, err error) {
	for _, i := range [2]int{s.source, 1 - s.source} {
		if i == s.source && s.spent {
			continue
		}
		root = &s.super.MetaAlloc[i]
		start, n, err = s.searchLocked(root, s.cursors[i], want)
		if err == nil && n == 0 && s.cursors[i] > 0 {
			start, n, err = s.searchLocked(root, 0, want)
		}
		s.cursors[i] = start + format.Blkno(n)
		if err != nil || n > 0 {
			return root, start, n, err
		}
		if i == s.source {
			s.spent = true
		}
	}
	// The source may have got blocks since it was spent, or a pin may have ended.
	root = s.metaAvailLocked()
	start, n, err = s.searchLocked(root, 0, want)
	s.spent, s.cursors[s.source] = n == 0, start+format.Blkno(n)
	return root, start, n, err
}

var errFound = errors.New("server: found")

// searchLocked finds the first run of at most want blocks of a tree, from a block on, that no pin
// holds.
func (s *Store) searchLocked(
	root *format.AllocRoot, from format.Blkno, want uint64,
) (start format.Blkno, n uint64, err error) {
	first := format.Key{Zone: format.ZoneFreeBlkno, First: uint64(from)}
	last := format.KeyMax
	last.Zone = format.ZoneFreeBlkno
	err = btree.Walk(s.cache, &root.Root, &first, &last, func(it *btree.Item) error {
		at, length := s.innerLocked(&it.Key)
		end := at + format.Blkno(length)
		if start = s.nextLocked(max(at, from), end, false); start >= end {
			return nil
		}
		n = uint64(s.nextLocked(start, min(end, start+format.Blkno(want)), true) - start)
		return errFound
	})
	if errors.Is(err, errFound) {
		return start, n, nil
	}
	return 0, 0, err
}

// nextLocked returns the first block from b on that a pin holds, or that none holds. It returns end
// if there is none before that.
func (s *Store) nextLocked(b, end format.Blkno, held bool) format.Blkno {
	for ; b < end; b += 64 - b%64 {
		var word uint64
		for _, p := range s.pins {
			word |= p.held.word(b)
		}
		if !held {
			word = ^word
		}
		if word >>= b % 64; word != 0 {
			return min(b+format.Blkno(bits.TrailingZeros64(word)), end)
		}
	}
	return end
}
