// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"math/bits"

	"scoutfs/block"
	"scoutfs/format"
)

const (
	// TrimPieceBlocks is the most blocks of one discard, 128 MiB. Pieces end at multiples of it,
	// because a thin device frees only those of its chunks that one discard covers.
	TrimPieceBlocks = 1 << 15
	// A window has at most windowBlocks free blocks, 1 GiB, and about windowExtents extents.
	windowBlocks  = 8 * TrimPieceBlocks
	windowExtents = 1024
)

// TrimWindow is the part of a request that the server does at once.
type TrimWindow struct {
	Extent
	Runs []Extent // the free blocks to discard, highest first
}

// PlanTrim chooses the window at the end of a request. roots are all trees of free data blocks. The
// runs have at most half of their blocks, so that mounts can allocate the others meanwhile.
func PlanTrim(c *block.Cache, roots []format.AllocRoot, r TrimRequest) (w TrimWindow, err error) {
	var free uint64
	for i := range roots {
		free += roots[i].TotalLen
	}
	left := min(max(free/2, 1), windowBlocks)
	align := format.Blkno(min(uint64(1)<<(bits.Len64(left)-1), TrimPieceBlocks))
	s, err := newScan(c, format.FirstDataBlkno, roots, r.Extent)
	if err != nil {
		return w, err
	}
	w.Extent = r.Extent
	run := Extent{r.End, r.End}
	isLong := func() bool { return run.Len() >= r.Min || r.Continues && run.End == r.End }
	for seen := 0; ; seen++ {
		x, err := s.next()
		if err != nil {
			return w, err
		}
		if x.Len() == 0 || x.End != run.Start {
			if isLong() {
				w.add(run)
				left -= run.Len()
			}
			if x.Len() == 0 {
				return w, nil
			}
			if seen >= windowExtents {
				w.Start = run.Start
				return w, nil
			}
			run.End = x.End
		}
		run.Start = x.Start
		if isLong() && (run.Len() >= left || seen >= windowExtents) {
			if run.Len() > left {
				run.Start = min((run.End-format.Blkno(left)+align-1)/align*align, run.End)
			}
			w.add(run)
			w.Start = run.Start
			return w, nil
		}
	}
}

func (w *TrimWindow) add(run Extent) {
	if run.Len() > 0 {
		w.Runs = append(w.Runs, run)
	}
}

// TrimPieces turns extents into discards: it joins neighbours, and cuts at multiples of
// TrimPieceBlocks. Both lists have the highest extent first.
func TrimPieces(extents []Extent) (pieces []Extent) {
	for _, x := range extents {
		for x.Len() > 0 {
			piece := Extent{max(x.Start, (x.End-1)/TrimPieceBlocks*TrimPieceBlocks), x.End}
			if last := len(pieces) - 1; last >= 0 && pieces[last].Start == piece.End && piece.End%TrimPieceBlocks != 0 {
				pieces[last].Start = piece.Start
			} else {
				pieces = append(pieces, piece)
			}
			x.End = piece.Start
		}
	}
	return pieces
}
