// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"context"
	"errors"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
)

// maxTables is up to how many bytes the tables of an object's copies are read together.
const maxTables = 1 << 20

// tableCache has the checksums of the pieces of the announced copies in one object. They lie behind
// all data, so a request for each would interrupt the reading for each file.
type tableCache struct {
	wanted map[Place]container.Range
	at     Place
	off    int64
	bytes  []byte
}

func tableOf(c *container.Copy) container.Range {
	return container.Range{Off: c.Pieces.Offset, End: env.SumOf(c.Pieces.Offset, c.Pieces.Size)}
}

func (t *tableCache) announce(c *container.Copy) {
	if c.Pieces.Size <= 0 {
		return
	}
	r := tableOf(c)
	if old, ok := t.wanted[PlaceOf(c)]; ok {
		r = container.Range{Off: min(old.Off, r.Off), End: max(old.End, r.End)}
	}
	if t.wanted == nil {
		t.wanted = make(map[Place]container.Range)
	}
	t.wanted[PlaceOf(c)] = r
}

// table returns the table of a copy if it has the checksum in the copy's record.
func (f *Fetcher) table(ctx context.Context, c *container.Copy) ([]byte, error) {
	t, at, r := &f.tables, PlaceOf(c), tableOf(c)
	if r.Off < 0 || r.Off >= r.End || c.Pieces.Size > container.PiecesSize(container.BlockSize, c.Size) ||
		c.Pieces.Size > 1<<30 {
		return nil, container.ErrBadPieces
	}
	if t.at != at || r.Off < t.off || r.End > t.off+int64(len(t.bytes)) {
		t.announce(c)
		all := t.wanted[at]
		if all.Off < 0 || all.End-all.Off > maxTables {
			all = r
		}
		b := make([]byte, all.End-all.Off)
		if err := f.readAside(ctx, at, all.Off, b); err != nil {
			if IsLost(err) && f.errs[at] == nil { // the data may be good
				err = errors.Join(container.ErrBadPieces, errors.Unwrap(err))
			}
			return nil, err
		}
		t.at, t.off, t.bytes = at, all.Off, b
	}
	b := t.bytes[r.Off-t.off : r.End-t.off]
	if container.Sum(xxhash.Sum64(b)) != c.Pieces.Sum {
		return nil, container.ErrBadPieces
	}
	return b, nil
}

// CheckPieces fails with [container.ErrBadPieces] if a copy has a table of pieces that is damaged.
// It should precede [Fetcher.Read].
func (f *Fetcher) CheckPieces(ctx context.Context, c *container.Copy) error {
	if c.Pieces == (container.Span{}) {
		return f.checkHead(ctx, c)
	}
	_, err := f.table(ctx, c)
	return err
}

// Pieces returns the verified table of a copy. After [container.ErrBadPieces], [Fetcher.Read] may
// still find the whole copy good.
func (f *Fetcher) Pieces(ctx context.Context, c *container.Copy) (*container.Pieces, error) {
	b, err := f.table(ctx, c)
	if IsLost(err) && dataOf(c) != PlaceOf(c) { // the segments may have outlasted their head
		return nil, container.ErrBadPieces
	}
	if err != nil {
		return nil, err
	}
	return container.DecodePieces(b, c.Size, func(n int64) ([]byte, error) {
		text := make([]byte, n)
		return text, f.readRange(ctx, dataOf(c), c.Offset, text, env.SumOf(c.Offset, n), maxGap)
	})
}

// ReadPiece returns piece i of a copy if it has its checksum. The bytes are valid until the next
// call. A new request asks for the pieces below end, and if that is past the last piece, for the
// announced copies too.
func (f *Fetcher) ReadPiece(ctx context.Context, c *container.Copy, t *container.Pieces, i, end int) ([]byte, error) {
	at, r := dataOf(c), t.Stored(i)
	f.want(at, container.Range{Off: c.Offset, End: c.Offset + t.Stored(t.Len()-1).End})
	until, gap := c.Offset+t.Stored(min(end, t.Len())-1).End, int64(0)
	if end > t.Len() {
		until = max(until, f.endOfRun(c))
		gap = maxGap
	}
	if err := f.seekTo(ctx, at, container.Range{Off: c.Offset + r.Off, End: c.Offset + r.End}, until, gap); err != nil {
		return nil, err
	}
	b, err := f.next(ctx, r.End-r.Off)
	if err != nil {
		return nil, err
	}
	f.set.Get(c.Destination).Reads.Note(nil)
	if !t.Matches(i, b) {
		return nil, f.lost(ctx, container.ErrDamaged)
	}
	return b, nil
}

// readAside fills b from an offset of an object, and keeps the ranges that were read ahead.
func (f *Fetcher) readAside(ctx context.Context, at Place, off int64, b []byte) error {
	if f.ReadsAhead() && f.at == at {
		errs := f.errs
		f = f.Beside()
		f.errs = errs
		defer f.Close()
	}
	return f.readRange(ctx, at, off, b, off+int64(len(b)), 0)
}

// readRange fills b from an offset of an object. See [Fetcher.seekTo] for until and gap.
func (f *Fetcher) readRange(ctx context.Context, at Place, off int64, b []byte, until, gap int64) error {
	if err := f.seekTo(ctx, at, container.Range{Off: off, End: off + int64(len(b))}, until, gap); err != nil {
		return err
	}
	return f.fill(ctx, b)
}
