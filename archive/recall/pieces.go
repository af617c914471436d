// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"errors"
	"math"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
)

// attempt is what the reading of one copy has achieved, beside its error.
type attempt struct {
	isPartial bool          // not all of the copy was compared
	staged    int64         // the bytes that it has brought online
	bad       container.Map // the parts of the file that the copy cannot give; nil after an error: all
}

// canStagePieces reports whether a file may be partly online. The marks that keep its copies valid
// meanwhile must not wait for an application, and a file that has grown needs them most.
func (r *Recaller) canStagePieces(rc *recall, c *container.Copy) bool {
	return c.Pieces != (container.Span{}) && rc.Version == rc.DataVersion && c.Size == rc.Size
}

// pieceRecall stages a file piece by piece, each after its checksum was compared. It looks at the
// extents before each piece, since other workers may stage or release the same file.
type pieceRecall struct {
	*Recaller
	options
	file      *recall
	from      *destination.Fetcher
	copy      *container.Copy
	table     *container.Pieces
	hasRanges bool // the store is read ahead, see [destination.Fetcher.ReadsAhead]

	inOrder int // so many pieces from the start were found good
}

// stageCopy stages a file in pieces, or whole if the copy has no table that can be trusted.
func (r *round) stageCopy(ctx context.Context, rc *recall, c *container.Copy) error {
	if !r.canStagePieces(rc, c) {
		return r.stageWhole(ctx, rc, c)
	}
	table, err := r.from.Pieces(ctx, c)
	if errors.Is(err, container.ErrBadPieces) {
		return r.stageWhole(ctx, rc, c)
	}
	if err != nil {
		return err
	}
	if err := r.inodes.KeepGrowth(rc.File); err != nil { // a full metadata device must not stop a recall
		return r.stageWhole(ctx, rc, c)
	}
	if r.purpose == requested && !r.followsWaiters {
		// Without this, an agent on another host would release the first pieces as unused.
		_ = r.inodes.MarkRecall(rc.File, nil)
	}
	r.releaser.staging.Store(rc.Ino, nil)
	defer r.releaser.staging.Delete(rc.Ino)
	p := &pieceRecall{Recaller: r.Recaller, options: r.options, file: rc, from: r.from, copy: c, table: table,
		hasRanges: r.destinations.Traits(c.Destination).HasRanges}
	defer func() { rc.last.isPartial = p.inOrder < table.Len() }()
	if r.followsWaiters {
		return p.followWaiters(ctx)
	}
	return p.stageAll(ctx)
}

func (p *pieceRecall) stageAll(ctx context.Context) error {
	if set := container.SetOf(p.copy.Object); set != "" {
		// The reads report an error.
		if s, err := p.from.Destinations().Store(ctx, p.copy.Destination); err == nil && !s.Traits().IsSerial {
			return p.stageSegments(ctx, set.Size())
		}
	}
	return p.stageRange(ctx, 0, p.table.Len(), p.table.Len()+1)
}

// stageRange stages the pieces from first up to, and without, end. It goes on after a bad piece:
// the next copy may have its damage elsewhere. until is for [destination.Fetcher.ReadPiece].
func (p *pieceRecall) stageRange(ctx context.Context, first, end, until int) (lost error) {
	for i := first; ; i++ {
		var err error
		if i, err = p.nextOffline(i, end); err != nil || i == end {
			return cmp.Or(err, lost)
		}
		switch err := p.stagePiece(ctx, i, until, math.MaxInt64); {
		case destination.IsLost(err) && !errors.Is(err, unix.ENOENT):
			lost = err
		case err != nil:
			p.file.last.bad = nil
			return err
		}
	}
}

func (p *pieceRecall) offlineIn(part container.Range, limit int) (container.Map, error) {
	return offlineIn(p.env.Volume, p.file.Ino, part, limit)
}

// nextOffline returns the first piece from i on that is needed, or end.
func (p *pieceRecall) nextOffline(i, end int) (int, error) {
	if i == end {
		return i, nil
	}
	m, err := p.offlineIn(container.Range{Off: p.table.Span(i).Off, End: p.table.Span(end - 1).End}, 1)
	if len(m) == 0 {
		return end, err
	}
	return p.table.At(m[0].Off), err
}

// endOfOffline lowers the end of a request for piece i to the first piece after it that is not
// needed, since the request would fetch that piece ahead. It looks no further than any request
// reads ahead, and otherwise keeps the end.
func (p *pieceRecall) endOfOffline(i, end int) (int, error) {
	horizon := min(end, p.table.Len(), i+2+p.destinations.Streams(p.copy.Destination))
	if i+1 >= horizon {
		return end, nil
	}
	m, err := p.offlineIn(container.Range{Off: p.table.Span(i + 1).Off, End: p.table.Span(horizon - 1).End},
		math.MaxInt)
	for next := i + 1; next < horizon && err == nil; next++ {
		if len(m.Within(p.table.Span(next))) == 0 {
			return next, nil
		}
	}
	return end, err
}

// stagePiece stages what is offline in the span of piece i. end is for
// [destination.Fetcher.ReadPiece]. If the volume is full, it releases up to about room bytes.
func (p *pieceRecall) stagePiece(ctx context.Context, i, end int, room int64) error {
	v, f := p.env.Volume, p.file
	offline, err := p.offlineIn(p.table.Span(i), math.MaxInt)
	if err != nil {
		return err
	}
	ranges := p.table.Data(i)
	wanted, holes := offline.Split(ranges)
	if err := stageHoles(v, f.File, holes); err != nil {
		return err
	}
	if len(wanted) == 0 {
		return nil
	}
	if p.hasRanges {
		if end, err = p.endOfOffline(i, end); err != nil {
			return err
		}
	}
	b, err := p.from.ReadPiece(ctx, p.copy, p.table, i, end)
	if destination.IsLost(err) && !errors.Is(err, unix.ENOENT) {
		f.last.bad = f.last.bad.Add(p.table.Span(i), 0)
	}
	if err != nil {
		return err
	}
	if i == p.inOrder {
		p.inOrder++
	}
	need := min(room, max(spaceFor(f.File, p.copy)-f.last.staged, wanted.Bytes()))
	return staleIfStaged(p.withRoom(ctx, p.from, p.options, need, func() error {
		ranges, b := ranges, b
		return p.stageOffline(f, p.table.Span(i).Off, wanted, func(part container.Range) error {
			for ; ranges[0].End < part.End; ranges = ranges[1:] {
				b = b[ranges[0].End-ranges[0].Off:]
			}
			return v.Stage(f.Ino, f.DataVersion, part.Off, b[part.Off-ranges[0].Off:part.End-ranges[0].Off])
		})
	}))
}

// narrow leaves in rc.unreadable what the copy that was just tried cannot give either.
func (rc *recall) narrow() {
	if rc.last.bad == nil {
		return
	}
	if rc.unreadable == nil {
		rc.unreadable = rc.last.bad
		return
	}
	both, _ := rc.unreadable.Split(rc.last.bad)
	rc.unreadable = append(container.Map{}, both...)
}

// failRanges gives an error to the applications that wait for the pieces which no copy has. The
// others are listed again.
func (r *Recaller) failRanges(rc *recall, errno unix.Errno) {
	for _, part := range rc.unreadable {
		_ = r.env.Volume.FailWaitersIn(rc.Ino, part.Off, part.End-part.Off, errno)
	}
}
