// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
)

// maxGap is how many bytes between two copies are read and dropped, rather than starting another request.
const maxGap = 16 << 20

// place is an object in a destination.
type place struct{ destination, object string }

func placeOf(c *container.Copy) place { return place{c.Destination, c.Object} }

func compareCopies(x, y *container.Copy) int {
	return cmp.Or(cmp.Compare(x.Destination, y.Destination), cmp.Compare(x.Object, y.Object), cmp.Compare(x.Offset, y.Offset))
}

// fetchError is the failure to read a copy, as opposed to the failure to write it somewhere.
type fetchError struct {
	error
	lost bool // the copy is wrong or gone; else the destination does not answer, or the object is cold
}

func (e *fetchError) Unwrap() error { return e.error }

func isLost(err error) bool {
	e, ok := errors.AsType[*fetchError](err)
	return ok && e.lost
}

// fetcher reads copies and compares their checksums. Those that were announced and are read in the order of
// compareCopies take one request for each object.
type fetcher struct {
	a    *Archive
	ctx  context.Context
	ends map[place]int64 // of the last announced copy
	errs map[place]error // an object that failed is not tried for each of its files
	gaps io.Writer       // gets the bytes between copies

	at       place
	pos, end int64
	body     io.Reader
	done     func()
	buf      []byte
}

func (a *Archive) newFetcher(ctx context.Context) *fetcher {
	return &fetcher{a: a, ctx: ctx, gaps: io.Discard, ends: make(map[place]int64), errs: make(map[place]error)}
}

func (f *fetcher) announce(c *container.Copy) {
	f.ends[placeOf(c)] = max(f.ends[placeOf(c)], c.Offset+c.Size)
}

func (f *fetcher) close() {
	if f.body != nil {
		f.done()
		f.body = nil
	}
}

// copyTo writes a copy to w. What w got is right only if the result is nil.
func (f *fetcher) copyTo(w io.Writer, c *container.Copy) error {
	if err := f.errs[placeOf(c)]; err != nil {
		return err
	}
	if f.body == nil || f.at != placeOf(c) || c.Offset < f.pos || c.Offset > f.pos+maxGap || c.Offset+c.Size > f.end {
		f.close()
		f.announce(c)
		f.at, f.pos, f.end = placeOf(c), c.Offset, f.ends[placeOf(c)]
		s, err := f.a.store(f.ctx, c.Destination)
		if err == nil {
			f.body, f.done, err = s.open(f.ctx, objectKey(c.Object), f.pos, f.end-f.pos)
		}
		if err != nil {
			return f.failed(err)
		}
	}
	if err := f.pass(f.gaps, c.Offset); isLost(err) && f.errs[f.at] == nil { // the damage is before this copy
		f.close()
		return f.copyTo(w, c)
	} else if err != nil {
		return err
	}
	sum := xxhash.New()
	err := f.pass(io.MultiWriter(sum, w), c.Offset+c.Size)
	if err == nil && container.Sum(sum.Sum64()) != c.Sum {
		err = &fetchError{container.ErrDamaged, true}
	}
	return err
}

// pass copies the object up to an offset.
func (f *fetcher) pass(w io.Writer, end int64) error {
	if f.buf == nil {
		f.buf = make([]byte, 1<<20)
	}
	for f.pos < end {
		n, err := f.body.Read(f.buf[:min(int64(len(f.buf)), end-f.pos)])
		f.pos += int64(n)
		if _, err := w.Write(f.buf[:n]); err != nil {
			return err
		}
		if err == io.EOF && f.pos < end {
			return &fetchError{fmt.Errorf("the object is too short: %w", unix.EIO), true}
		}
		if errors.Is(err, unix.EIO) && f.pos < end { // a bad sector: other copies in the object may be good
			f.close()
			return &fetchError{err, true}
		}
		if err != nil && err != io.EOF && !errors.Is(err, unix.EIO) {
			return f.failed(err)
		}
	}
	return nil
}

func (f *fetcher) failed(err error) error {
	f.close()
	if ignore(err, unix.ENOENT, objects.ErrCold) != nil && f.ctx.Err() == nil {
		f.a.destination(f.at.destination).note(err)
	}
	f.errs[f.at] = &fetchError{err, errors.Is(err, unix.ENOENT)}
	return f.errs[f.at]
}

// sources returns the copies of the file's data in the order in which to try them. Damaged ones come last: the
// administrator may have put the object back.
func (a *Archive) sources(f *file) (list []*container.Copy) {
	for i := range f.Copies {
		if c := &f.Copies[i]; c.Version == f.Version && c.Size <= f.Size {
			list = append(list, c)
		}
	}
	cost := func(c *container.Copy) int {
		n := int(uint8(f.rule.Rank(c.Destination))) // -1 is last
		if retry, _ := a.destination(c.Destination).health(); time.Since(retry) < maxBackoff {
			n += 1 << 8
		}
		if c.Damaged {
			n += 1 << 9
		}
		return n
	}
	slices.SortStableFunc(list, func(x, y *container.Copy) int { return cmp.Compare(cost(x), cost(y)) })
	return list
}

// readFile is copyTo for one of file.Copies. It records damage, and adds zeros if the file is longer: see adoptGrowth.
func (f *fetcher) readFile(w io.Writer, file *file, c *container.Copy) error {
	err := f.copyTo(w, c)
	if isLost(err) {
		f.a.markDamaged(file, c, err)
	}
	if err == nil && c.Size < file.Size {
		_, err = io.CopyN(w, readerFunc(func(b []byte) (int, error) { clear(b); return len(b), nil }), file.Size-c.Size)
	}
	return err
}
