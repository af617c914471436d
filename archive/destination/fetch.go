// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sort"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
)

const (
	// maxGap is how many bytes between two copies are read and dropped, rather than starting
	// another request.
	maxGap = 16 << 20
	// maxRangeGap is the same for a store with ranges, whose next request costs no wait.
	maxRangeGap = 64 << 10
	pieceSize   = 1 << 20
	toTheEnd    = math.MaxInt64
)

// Place is an object in a destination.
type Place struct{ Destination, Object string }

// PlaceOf returns the object of a copy.
func PlaceOf(c *container.Copy) Place { return Place{c.Destination, c.Object} }

// Compare orders copies as a [Fetcher] reads them best.
func Compare(x, y *container.Copy) int {
	return cmp.Or(cmp.Compare(x.Destination, y.Destination), cmp.Compare(x.Object, y.Object),
		cmp.Compare(x.Offset, y.Offset))
}

// StoredBytes returns how many bytes a copy takes in its object. It is 0 for a sparse copy whose
// record an agent of release 0.2 has rewritten.
func StoredBytes(c *container.Copy) int64 {
	if c.IsSparse() {
		return c.Stored
	}
	return c.Size
}

// FetchError is the failure to read a copy, as opposed to the failure to write it somewhere.
type FetchError struct {
	Err  error
	Lost bool // the copy is wrong or gone; otherwise the destination does not answer, or the object is cold
}

// Error implements error.
func (e *FetchError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *FetchError) Unwrap() error { return e.Err }

// IsLost reports whether err says that a copy is wrong or gone.
func IsLost(err error) bool {
	e, ok := errors.AsType[*FetchError](err)
	return ok && e.Lost
}

// Fetcher reads copies and compares their checksums. Those that were announced and are read in the
// order of [Compare] take one request for each object, or one series of ranges that are read
// ahead. One goroutine uses a fetcher.
type Fetcher struct {
	// Pace is called with the number of bytes of each read, also between copies. Its error ends the
	// reading. It may be nil.
	Pace func(n int) error
	// Progress is told of the same bytes, without those between copies. It may be nil.
	Progress  func(n int)
	isBetween bool
	// IsHasty gives the requests that start from now on the time limit of [Set.Hasty].
	IsHasty bool
	// Haste is for the same requests, if their reader has another copy to turn to. It may be nil.
	Haste *objects.Haste
	// LeavesCold keeps a read from asking for a cold object. The caller uses [Set.Warm].
	LeavesCold bool
	// IsUrgent is for a recall that an application waits for. It needs no stream of the others.
	IsUrgent bool
	// SharesRanges lets such fetchers use each other's requests, which a verification must not.
	SharesRanges bool

	set  *Set
	runs map[Place]container.Map // the announced copies of each object, joined across gaps up to maxGap
	// wanted has those copies and all else that is read, joined across gaps up to maxRangeGap.
	wanted map[Place]container.Map
	errs   map[Place]error // an object that has failed is not tried for each of its files

	origins map[string]*originReader // keyed by destination

	at       Place
	pos, end int64
	body     io.Reader
	ranges   *rangeReader // the same as body; nil if that is a single request
	object   *reading     // nil before the first ranges
	done     func()
	buf      []byte
	tables   tableCache
}

// NewFetcher returns a fetcher. The caller must close it.
func (set *Set) NewFetcher() *Fetcher {
	return &Fetcher{
		IsHasty: set.isHasty, set: set, runs: make(map[Place]container.Map), errs: make(map[Place]error),
		wanted: make(map[Place]container.Map), origins: make(map[string]*originReader),
	}
}

// Destinations returns the destinations with the time limits that the fetcher has now.
func (f *Fetcher) Destinations() *Set {
	set := *f.set
	set.isHasty = f.IsHasty
	set.given.Haste = f.Haste
	return &set
}

// Announce says that a copy will be read.
func (f *Fetcher) Announce(c *container.Copy) {
	if source.Is(c.Destination) {
		f.readerOf(c).Announce(c)
		return
	}
	f.runs[dataOf(c)] = withRun(f.runs[dataOf(c)], rangeOf(c), maxGap)
	f.want(dataOf(c), rangeOf(c))
	f.tables.announce(c)
}

// want lets requests with ranges fetch a part of an object.
func (f *Fetcher) want(at Place, r container.Range) {
	f.wanted[at] = withRun(f.wanted[at], r, maxRangeGap)
}

// Preload makes the next read of a part of an object take its bytes from b.
func (f *Fetcher) Preload(at Place, part container.Range, b []byte) {
	f.endRequest()
	f.at = at
	f.pos = part.Off
	f.end = part.End
	f.body = bytes.NewReader(b)
	f.done = func() {}
}

// withRun adds a range to some runs, and joins it with those that are up to a gap away.
func withRun(runs container.Map, r container.Range, gap int64) container.Map {
	first := sort.Search(len(runs), func(i int) bool { return env.SumOf(runs[i].End, gap) >= r.Off })
	end := first
	for ; end < len(runs) && runs[end].Off <= env.SumOf(r.End, gap); end++ {
		r = container.Range{Off: min(r.Off, runs[end].Off), End: max(r.End, runs[end].End)}
	}
	return slices.Replace(runs, first, end, r)
}

// endOfRun returns how far a request for a copy should reach, so that it has the announced copies
// that follow closely.
func (f *Fetcher) endOfRun(c *container.Copy) int64 {
	runs := f.runs[dataOf(c)]
	if i := sort.Search(len(runs), func(i int) bool { return runs[i].End >= c.Offset }); i < len(runs) &&
		runs[i].Off <= c.Offset {
		return runs[i].End
	}
	return c.Offset
}

func rangeOf(c *container.Copy) container.Range {
	return container.Range{Off: c.Offset, End: env.SumOf(c.Offset, cmp.Or(StoredBytes(c), toTheEnd))}
}

// Close ends the request that is open. The fetcher can still be used.
func (f *Fetcher) Close() {
	f.endRequest()
	f.object = nil
}

// Beside returns a new fetcher with the same settings.
func (f *Fetcher) Beside() *Fetcher {
	other := f.set.NewFetcher()
	other.Pace = f.Pace
	other.Progress = f.Progress
	other.IsHasty = f.IsHasty
	other.Haste = f.Haste
	other.LeavesCold = f.LeavesCold
	other.IsUrgent = f.IsUrgent
	other.SharesRanges = f.SharesRanges
	return other
}

// ReadsAhead reports whether the open request has ranges, which are lost if the fetcher goes to
// another place. Such a request occupies no connection while it is not read.
func (f *Fetcher) ReadsAhead() bool { return f.ranges != nil }

func (f *Fetcher) endRequest() {
	for _, r := range f.origins {
		r.close()
	}
	if f.body != nil {
		f.done()
		f.body = nil
		f.ranges = nil
	}
}

// Read writes the contents of a copy to w, and returns the ranges that it has written. What w got
// is right only if the error is nil.
func (f *Fetcher) Read(ctx context.Context, w io.WriterAt, c *container.Copy) (container.Map, error) {
	if source.Is(c.Destination) {
		return f.readOrigin(ctx, w, c)
	}
	m, err := f.Layout(ctx, c)
	if err != nil {
		return nil, err
	}
	sum := NewSum(c)
	for _, r := range m {
		for off := r.Off; off < r.End; {
			piece, err := f.next(ctx, min(r.End-off, pieceSize))
			if err != nil {
				return nil, err
			}
			if _, err := container.Tee(sum, w).WriteAt(piece, off); err != nil {
				return nil, err
			}
			off += int64(len(piece))
		}
	}
	f.set.Get(c.Destination).Reads.Note(nil)
	if container.Sum(sum.Finish()) != c.Sum {
		return nil, f.lost(ctx, container.ErrDamaged)
	}
	return m, nil
}

// NewSum returns the kind of checksum that a copy has.
func NewSum(c *container.Copy) *container.Hasher {
	if c.IsSparse() {
		return container.NewBlockHasher(c.Size)
	}
	return container.NewPlainHasher(c.Size)
}

// Layout returns the ranges of the file that a copy has, which no checksum has confirmed yet.
func (f *Fetcher) Layout(ctx context.Context, c *container.Copy) (container.Map, error) {
	if source.Is(c.Destination) {
		return f.originLayout(ctx, c)
	}
	if err := f.seek(ctx, c); err != nil {
		return nil, err
	}
	if !c.IsSparse() {
		return container.Whole(c.Size), nil
	}
	m, err := container.DecodeMap(container.ReaderFunc(func(b []byte) (int, error) {
		if err := f.fill(ctx, b); err != nil {
			return 0, err
		}
		return len(b), nil
	}), c.Size)
	if err == container.ErrBadMap {
		err = f.lost(ctx, fmt.Errorf("%w: %w", err, unix.EIO))
	}
	return m, err
}

// seek makes the next byte the first of a copy.
func (f *Fetcher) seek(ctx context.Context, c *container.Copy) error {
	f.Announce(c)
	return f.seekTo(ctx, dataOf(c), rangeOf(c), f.endOfRun(c), maxGap)
}

// seekTo makes the next bytes those of a range of an object. It drops up to gap bytes of the open
// request, or starts one that reaches to until.
func (f *Fetcher) seekTo(ctx context.Context, at Place, r container.Range, until, gap int64) error {
	if err := f.errs[at]; err != nil {
		return err
	}
	f.want(at, r)
	if f.body != nil && f.at == at && f.continuesTo(r, until, gap) {
		if f.ranges != nil {
			f.pos = f.ranges.skipTowards(r.Off)
		}
		var err error
		f.isBetween = true
		for err == nil && f.pos < r.Off {
			_, err = f.next(ctx, min(r.Off-f.pos, pieceSize))
		}
		f.isBetween = false
		if !IsLost(err) || f.errs[at] != nil { // otherwise the damage is before this copy
			return err
		}
	}
	f.endRequest()
	f.at, f.pos, f.end = at, r.Off, until
	if err := f.open(ctx); err != nil {
		return f.failed(ctx, err)
	}
	return nil
}

// continuesTo reports whether the open request leads to a range of its object. It moves the end of
// a request with ranges to until.
func (f *Fetcher) continuesTo(r container.Range, until, gap int64) bool {
	isNear := r.Off >= f.pos && r.Off <= f.pos+gap
	if f.ranges == nil {
		return isNear && r.End <= f.end
	}
	isRequested := r.Off >= f.pos && r.Off <= f.ranges.requested
	leadsThere := isRequested || isNear && r.Off <= f.end
	if !leadsThere || until == toTheEnd || f.ranges.hasLeftOut(r) {
		return false
	}
	f.end = until
	f.ranges.end = until
	return true
}

// open starts the request from pos to end.
func (f *Fetcher) open(ctx context.Context) error {
	s, err := f.Destinations().Store(ctx, f.at.Destination)
	if err != nil {
		return err
	}
	if f.LeavesCold {
		s.leavesCold = true
	}
	n := f.end - f.pos
	if f.end == toTheEnd {
		n = -1
	}
	if n > 0 && s.Traits().HasRanges {
		f.ranges = f.openRanges(ctx, s, f.at, container.Range{Off: f.pos, End: f.end})
		f.body = f.ranges
		f.done = f.ranges.close
		return nil
	}
	f.body, f.done, err = s.openAt(ctx, f.at, f.pos, n)
	return err
}

// next returns the next n bytes of the object, which are valid until the fetcher is used again.
func (f *Fetcher) next(ctx context.Context, n int64) ([]byte, error) {
	if f.ranges != nil {
		if b := f.ranges.view(n); b != nil {
			f.pos += n
			return b, f.pace(len(b))
		}
	}
	if int64(len(f.buf)) < n {
		f.buf = make([]byte, max(n, min(2*n, pieceSize)))
	}
	return f.buf[:n], f.fill(ctx, f.buf[:n])
}

// pace calls Progress, and Pace, which takes at most pieceSize at a time.
func (f *Fetcher) pace(n int) error {
	if f.Progress != nil && !f.isBetween {
		f.Progress(n)
	}
	if f.Pace == nil {
		return nil
	}
	for ; n > pieceSize; n -= pieceSize {
		if err := f.Pace(pieceSize); err != nil {
			return err
		}
	}
	return f.Pace(n)
}

// fill reads the next bytes of the object.
func (f *Fetcher) fill(ctx context.Context, b []byte) error {
	for len(b) > 0 {
		n, err := f.body.Read(b[:min(len(b), pieceSize)])
		b, f.pos = b[n:], f.pos+int64(n)
		if err := f.pace(n); err != nil {
			return err
		}
		switch open, isOpen := err.(openError); {
		case err == nil || len(b) == 0:
		case isOpen:
			return f.failed(ctx, open.error)
		case err == io.EOF:
			return f.lost(ctx, fmt.Errorf("the object is too short: %w", unix.EIO))
		case errors.Is(err, unix.EIO): // a bad sector: other copies in the object may be good
			f.Close()
			return f.lost(ctx, err)
		default:
			return f.failed(ctx, err)
		}
	}
	return nil
}

// lost returns the error for a copy that is wrong or gone, unless the whole disk is another one.
func (f *Fetcher) lost(ctx context.Context, why error) error {
	if _, err := f.Destinations().Checked(ctx, f.at.Destination); err != nil {
		return f.failed(ctx, fmt.Errorf("destination %s: %v", f.at.Destination, err))
	}
	return &FetchError{why, true}
}

// failed returns the error for an object that cannot be read.
func (f *Fetcher) failed(ctx context.Context, err error) error {
	f.Close()
	if errors.Is(err, unix.ENOENT) {
		f.errs[f.at] = f.lost(ctx, err)
		return f.errs[f.at]
	}
	if !errors.Is(err, objects.ErrCold) && ctx.Err() == nil {
		f.set.Get(f.at.Destination).Reads.Note(err)
	}
	f.errs[f.at] = &FetchError{err, false}
	return f.errs[f.at]
}
