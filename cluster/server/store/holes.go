// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"slices"

	"scoutfs/cluster/messages"
	"scoutfs/format"
)

// Each commit takes blocks that were never used, so a sparse file would grow to its full size. See
// doc/reference/protocol.md#sparse-metadata-files.

// SparseFile is a metadata device in a plain file with holes.
type SparseFile interface {
	messages.TrimDevice
	// NextData returns the first range from off on that is no hole, or an empty one.
	NextData(off int64) (start, end int64, err error)
}

// Puncher makes holes of the free blocks of a [SparseFile]. It is not safe for concurrent use.
type Puncher struct {
	Store *Store
	File  SparseFile
	// Keep is how many freed blocks are left in the file, for a salvage. Up to twice as many stay.
	Keep uint64

	marked []messages.Extent // blocks that an earlier pass has found free, in descending order
}

// Pass marks the free blocks that take space once there are Keep of them. When there are twice as
// many, it gives the marked ones back. So a block stays for at least the time between two passes,
// which spares most readers of older roots a second attempt.
func (p *Puncher) Pass(ctx context.Context) error {
	free, blocks, err := p.findFree()
	if err == nil && blocks >= 2*p.Keep && p.marked != nil {
		if err = p.punchMarked(ctx); err == nil {
			free, blocks, err = p.findFree()
		}
	}
	if err == nil && blocks >= p.Keep && p.marked == nil {
		p.marked = free
	}
	return err
}

// findFree returns the free blocks that take space in the file, and their number.
func (p *Puncher) findFree() (free []messages.Extent, blocks uint64, err error) {
	var runs []messages.Extent
	for off := int64(format.FirstMetaBlkno) << format.LargeShift; ; {
		start, end, err := p.File.NextData(off)
		if err != nil {
			return nil, 0, err
		}
		if start == end {
			break
		}
		run := messages.Extent{
			Start: format.Blkno(start >> format.LargeShift),
			End:   format.Blkno((end + format.LargeSize - 1) >> format.LargeShift),
		}
		runs, off = append(runs, run), int64(run.End)<<format.LargeShift
	}
	slices.Reverse(runs)
	p.Store.Lock()
	defer p.Store.Unlock()
	free, err = p.Store.unusedLocked(runs)
	for _, x := range free {
		blocks += x.Len()
	}
	return free, blocks, err
}

func (p *Puncher) punchMarked(ctx context.Context) error {
	for _, piece := range p.marked {
		for end := piece.End; end > piece.Start; end -= min(end-piece.Start, punchBlocks) {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := p.punch(messages.Extent{Start: end - min(end-piece.Start, punchBlocks), End: end}); err != nil {
				return err
			}
		}
	}
	p.marked = nil
	return nil
}

// punchBlocks limits the time for which commits wait: it is 16 MiB.
const punchBlocks = 256

// punch gives back those blocks of a range that are still free. The lock keeps them so.
func (p *Puncher) punch(run messages.Extent) error {
	s := p.Store
	s.Lock()
	defer s.Unlock()
	free, err := s.unusedLocked([]messages.Extent{run})
	if err != nil {
		return err
	}
	for _, x := range free {
		if err := s.check(); err != nil {
			return err
		}
		if err := p.File.Trim(int64(x.Start)<<format.LargeShift, int64(x.Len())<<format.LargeShift); err != nil {
			return err
		}
	}
	return nil
}

// unusedLocked returns the parts of runs that are free extents both in the last super block and in
// the next one. It returns none while a pin holds. Both lists are in descending order.
func (s *Store) unusedLocked(runs []messages.Extent) ([]messages.Extent, error) {
	if s.broken != nil || len(s.pinsLocked()) > 0 {
		return nil, s.broken
	}
	durable, err := messages.FreeMetaWithin(s.cache, runs, s.Written().MetaAlloc[:]...)
	if err != nil {
		return nil, err
	}
	return messages.FreeMetaWithin(s.cache, durable, s.super.MetaAlloc[:]...)
}
