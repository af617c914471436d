// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"sync/atomic"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
)

// segmentShare is the pieces that start in one segment, and what their recall has achieved.
type segmentShare struct {
	first, end int
	last       attempt
	isCompared bool // all pieces were read and found good
	err        error
}

// stageSegments is [pieceRecall.stageAll] with several segments of a size at a time.
func (p *pieceRecall) stageSegments(ctx context.Context, size int64) (lost error) {
	var shares []*segmentShare
	for i := range p.table.Len() {
		if i == 0 || p.table.Stored(i).Off/size != p.table.Stored(i-1).Off/size {
			shares = append(shares, &segmentShare{first: i})
		}
		shares[len(shares)-1].end = i + 1
	}
	p.from.Close() // a destination may allow only one request at a time
	pacing := env.NewLock(1)
	pace := func(n int) error {
		defer pacing.Acquire()()
		return p.from.Pace(n)
	}
	var failure atomic.Pointer[error]
	env.SideBySide(p.destinations.Objects(p.copy.Destination), shares, func(_ int, s *segmentShare) {
		if failure.Load() != nil {
			return
		}
		p.stageShare(ctx, s, pace)
		if s.err != nil && !destination.IsLost(s.err) {
			failure.CompareAndSwap(nil, &s.err)
		}
	})
	last := &p.file.last
	for _, s := range shares {
		last.staged += s.last.staged
		lost = cmp.Or(lost, s.err)
		for _, part := range s.last.bad {
			last.bad = last.bad.Add(part, 0)
		}
		if s.isCompared && p.inOrder == s.first {
			p.inOrder = s.end
		}
	}
	if err := failure.Load(); err != nil {
		last.bad = nil
		return *err
	}
	return lost
}

func (p *pieceRecall) stageShare(ctx context.Context, s *segmentShare, pace func(int) error) {
	own := pieceRecall{Recaller: p.Recaller, options: p.options, file: &recall{File: p.file.File},
		from: p.from.Beside(), copy: p.copy, table: p.table, inOrder: s.first, hasRanges: p.hasRanges}
	defer own.from.Close()
	own.from.Pace = pace
	s.err = own.stageRange(ctx, s.first, s.end, s.end)
	s.last, s.isCompared = own.file.last, own.inOrder == s.end
}
