// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"sort"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
)

const (
	// maxInMemory is the size above which a copy without pieces goes to a temporary file.
	maxInMemory = 16 << 20
	// streamPieces is how many pieces a request fetches for a program that reads on.
	streamPieces = 4
	// windowGrowth is by which factor each such piece widens the read-ahead in a store with ranges.
	windowGrowth = 4
	// aheadTime is how long a reader keeps the ranges that were fetched ahead, if it is not used.
	aheadTime = time.Minute
)

// Reader reads the data of a file. It gives no byte that a checksum has not confirmed.
type Reader struct {
	library *Library
	release func() // ends its hold on the time of the file

	turn   env.Lock // guards the following fields
	file   *File
	part   part
	ranges container.Map                         // the file's ranges with data, once a part was read
	tables map[*container.Copy]*container.Pieces // nil for a copy whose table is damaged
	temp   *os.File
	ahead  *ahead // nil unless the last read has left ranges behind
}

// ahead is a request with ranges for a program that reads on.
type ahead struct {
	from   *destination.Fetcher
	copy   *container.Copy
	window int // how many pieces it may have ahead of the program
	expiry *time.Timer
}

// part is a range of a file whose checksums are right.
type part struct {
	container.Range
	data   container.Map
	starts []int64     // where each range of data is in packed
	packed io.ReaderAt // the ranges, one after the other
}

// NewReader opens a regular file. The caller must close the reader.
func (l *Library) NewReader(f *File) (*Reader, error) {
	r := &Reader{library: l, turn: env.NewLock(1), file: f, tables: make(map[*container.Copy]*container.Pieces)}
	if !f.HasData() {
		r.part.End = math.MaxInt64
	} else if f.Fate == catalog.Lacking || inode.SoleOrigin(f.Entry) != nil {
		return nil, l.unlessAbsent(f, ErrNoCopy)
	}
	r.release = l.Hold(f.at)
	return r, nil
}

// unlessAbsent returns a verdict that a file has no copy, unless one of its copies may be in a
// destination that does not answer. It then returns the error of that destination.
func (l *Library) unlessAbsent(f *File, verdict error) error {
	for _, c := range f.Copies {
		if !source.Is(c.Destination) && l.data.Load().Get(c.Destination).Address == "" {
			return cmp.Or(*l.absent.Load(), verdict)
		}
	}
	return verdict
}

// Close frees the temporary file, and what was fetched ahead.
func (r *Reader) Close() {
	defer r.turn.Acquire()()
	r.release()
	r.dropAhead()
	if r.temp != nil {
		r.temp.Close()
	}
}

// Read returns n bytes from an offset on, or fewer at the end of the file.
func (r *Reader) Read(off, n int64) ([]byte, error) {
	defer r.turn.Acquire()()
	b := make([]byte, max(min(n, r.file.Size-off), 0))
	for pos, end := off, off+int64(len(b)); pos < end; pos = r.part.End {
		if pos < r.part.Off || pos >= r.part.End {
			if err := r.load(pos); err != nil {
				return nil, err
			}
		}
		p := &r.part
		for i := firstAfter(p.data, pos); i < len(p.data) && p.data[i].Off < end; i++ {
			from, to := max(p.data[i].Off, pos), min(p.data[i].End, end)
			if _, err := p.packed.ReadAt(b[from-off:to-off], p.starts[i]+from-p.data[i].Off); err != nil {
				return nil, err
			}
		}
	}
	return b, nil
}

// firstAfter returns the index of the first range that ends after an offset.
func firstAfter(m container.Map, off int64) int {
	return sort.Search(len(m), func(i int) bool { return m[i].End > off })
}

// DataAfter returns the first range with data that ends after an offset. It is empty if there is
// none.
func (r *Reader) DataAfter(off int64) (container.Range, error) {
	defer r.turn.Acquire()()
	m := container.Whole(r.file.Size)
	if r.file.DataBytes() < r.file.Size {
		if r.part.End == 0 {
			if err := r.load(off); err != nil {
				return container.Range{}, err
			}
		}
		m = r.ranges
	}
	if i := firstAfter(m, off); i < len(m) {
		return m[i], nil
	}
	return container.Range{}, nil
}

// load reads the part that has an offset. If all objects are gone, a repack may have moved the
// data.
func (r *Reader) load(off int64) error {
	err := r.awaitCopies(off)
	if err != ErrStale {
		return err
	}
	r.library.refresh()
	f, err := r.library.findOne(r.file, r.file.Name)
	if err != nil || f.ID != r.file.ID {
		return env.First(env.Ignore(err, ErrNotFound), r.library.unlessAbsent(r.file, ErrStale))
	}
	r.file = f
	return r.awaitCopies(off)
}

// awaitCopies waits for a busy destination only if no other one has the data.
func (r *Reader) awaitCopies(off int64) error {
	ctx := r.library.ctx
	if len(r.copies(r.library.data.Load())) > 1 {
		if err := r.tryCopies(ctx, off, true); !errors.Is(err, objects.ErrBusy) {
			return err
		}
	}
	return r.tryCopies(ctx, off, false)
}

// copies returns those in the destinations that answer, in the order in which to try them.
func (r *Reader) copies(set *destination.Set) (list []*container.Copy) {
	costs := make(map[*container.Copy]int)
	for i := range r.file.Copies {
		c := &r.file.Copies[i]
		d := set.Get(c.Destination)
		if d.Address == "" || c.Size > r.file.Size {
			continue
		}
		list, costs[c] = append(list, c), slices.Index(r.library.o.Addresses, d.Address)
		if c.Damaged || d.Reads.IsSuspect() {
			costs[c] += len(r.library.o.Addresses)
		}
	}
	slices.SortStableFunc(list, func(x, y *container.Copy) int { return costs[x] - costs[y] })
	return list
}

// tryCopies waits for a busy server unless isInHaste is set.
func (r *Reader) tryCopies(ctx context.Context, off int64, isInHaste bool) error {
	var failure error
	l := r.library
	set := l.data.Load()
	var cold *container.Copy
	var busy error
	for _, c := range r.copies(set) {
		switch err := r.tryCopy(ctx, set, c, off, isInHaste); {
		case err == nil:
			return nil
		case errors.Is(err, objects.ErrCold):
			cold = cmp.Or(cold, c)
		case destination.IsLost(err) && errors.Is(err, unix.ENOENT):
		case errors.Is(err, objects.ErrBusy):
			l.env.Rare.Warn("busy", "a destination is busy: using another copy, or waiting for it", "err", err)
			busy = err
		default:
			l.extents.forget(destination.PlaceOf(c)) // the administrator may put the object right
			l.env.Rare.Warn(c.Destination, "cannot read a copy: check its destination", "path", r.file.Path(),
				"destination", c.Destination, "object", c.Object, "err", err)
			failure = cmp.Or(failure, err)
		}
	}
	switch {
	case busy != nil:
		return busy
	case cold != nil && l.o.MayFetch:
		return cmp.Or(set.Warm(ctx, destination.PlaceOf(cold)), ErrOrdered)
	case cold != nil:
		return ErrCold
	}
	return cmp.Or(failure, ErrStale)
}

// tryCopy leaves no connection in use, since a destination may allow only one at a time.
func (r *Reader) tryCopy(ctx context.Context, set *destination.Set, c *container.Copy, off int64,
	isInHaste bool) (err error) {
	from := set.WithoutFetches().Patient().NewFetcher()
	defer from.Close()
	from.IsHasty = !isSlow(set.Get(c.Destination).Address)
	if isInHaste {
		from.Haste = objects.NewHaste()
	}
	table, ok := r.tables[c]
	if !ok {
		if err := r.preload(ctx, from, c); err != nil {
			return err
		}
	}
	if !ok && c.Pieces != (container.Span{}) {
		if table, err = from.Pieces(ctx, c); env.Ignore(err, container.ErrBadPieces) != nil {
			return err
		}
		r.tables[c] = table
	}
	if table == nil {
		return r.readWhole(ctx, from, c)
	}
	if set.Traits(c.Destination).HasRanges {
		return r.readAhead(ctx, from, c, table, off)
	}
	return r.readPieces(ctx, from, c, table, off)
}

// readAhead reads one piece from a store with ranges. The further a program reads on, the more of
// the following pieces are fetched while it uses this one.
func (r *Reader) readAhead(
	ctx context.Context, like *destination.Fetcher, c *container.Copy, table *container.Pieces, off int64,
) error {
	i := min(table.At(off), table.Len()-1)
	readsOn := r.ahead != nil && r.ahead.copy == c && off == r.part.End
	if readsOn {
		r.ahead.window = min(windowGrowth*r.ahead.window, table.Len())
		r.ahead.expiry.Reset(aheadTime)
	} else {
		r.dropAhead()
		window := 1
		if off == 0 && r.library.readsWholeFiles.Swap(false) {
			window = windowGrowth * windowGrowth
		}
		r.ahead = &ahead{from: like.Beside(), copy: c, window: window, expiry: time.AfterFunc(aheadTime, func() {
			defer r.turn.Acquire()()
			r.dropAhead()
		})}
	}
	r.ahead.from.Haste = like.Haste
	b, err := r.ahead.from.ReadPiece(ctx, c, table, i, min(i+r.ahead.window, table.Len()))
	if err != nil {
		r.dropAhead()
		if readsOn { // the failure may be a minute old
			return r.readAhead(ctx, like, c, table, off)
		}
		return err
	}
	if readsOn && i == table.Len()-1 {
		r.library.readsWholeFiles.Store(true)
	}
	r.usePieces(c, table, table.Span(i), table.Data(i), b)
	return nil
}

func (r *Reader) dropAhead() {
	if r.ahead != nil {
		r.ahead.expiry.Stop()
		r.ahead.from.Close()
		r.ahead = nil
		r.part = part{} // its bytes may be those of the fetcher
	}
}

func (r *Reader) readPieces(
	ctx context.Context, from *destination.Fetcher, c *container.Copy, table *container.Pieces, off int64,
) error {
	first := min(table.At(off), table.Len()-1)
	end := first + 1
	if off > 0 && off == r.part.End {
		end = min(first+streamPieces, table.Len())
	}
	span, packed := table.Span(first), make([]byte, 0, table.Stored(end-1).End-table.Stored(first).Off)
	var data container.Map
	for i := first; i < end; i++ {
		b, err := from.ReadPiece(ctx, c, table, i, end)
		if err != nil && i == first {
			return err
		}
		if err != nil { // the program may not come so far
			break
		}
		span.End, packed, data = table.Span(i).End, append(packed, b...), append(data, table.Data(i)...)
	}
	r.usePieces(c, table, span, data, packed)
	return nil
}

// usePieces makes some pieces the present part.
func (r *Reader) usePieces(
	c *container.Copy, table *container.Pieces, span container.Range, data container.Map, packed []byte,
) {
	if span.End == c.Size { // the file is longer than its copy if fallocate has extended it
		span.End = math.MaxInt64
	}
	r.part, r.ranges = newPart(span, data, bytes.NewReader(packed)), table.Ranges()
}

func (r *Reader) readWhole(ctx context.Context, from *destination.Fetcher, c *container.Copy) (err error) {
	var memory bytes.Buffer
	out, isLarge := io.Writer(&memory), cmp.Or(destination.StoredBytes(c), c.Size) > maxInMemory
	if isLarge {
		if err := r.makeTemp(); err != nil {
			return err
		}
		out = io.NewOffsetWriter(r.temp, 0)
	}
	data, err := from.Read(ctx, container.WriterFunc(func(b []byte, _ int64) error {
		_, err := out.Write(b)
		return err
	}), c)
	if err != nil {
		return err
	}
	r.part, r.ranges = newPart(container.Range{End: math.MaxInt64}, data, bytes.NewReader(memory.Bytes())), data
	if isLarge {
		r.part.packed = r.temp
	}
	return nil
}

func (r *Reader) makeTemp() error {
	if r.temp != nil {
		return nil
	}
	dir, err := spill.TempDir(r.library.env.Spill.Dir, nil)
	if err == nil {
		r.temp, err = spill.CreateTemp(dir)
	}
	return env.Wrap(err, "make a temporary file: set TMPDIR")
}

func newPart(span container.Range, data container.Map, packed io.ReaderAt) part {
	p := part{Range: span, data: data, packed: packed, starts: []int64{0}}
	for i, r := range data {
		p.starts = append(p.starts, p.starts[i]+r.End-r.Off)
	}
	return p
}
