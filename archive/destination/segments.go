// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// dataOf returns what a [Fetcher] reads the data of a copy from. The segments of a set count as one
// object, whose name is the start of their keys.
func dataOf(c *container.Copy) Place {
	if set := container.SetOf(c.Object); set != "" {
		return Place{c.Destination, set.Prefix()}
	}
	return PlaceOf(c)
}

// joinedSet returns the set of a place from [dataOf], or "".
func joinedSet(at Place) container.SegmentSet {
	set, _ := container.ParseSegmentKey(at.Object + "000000000000")
	return set
}

// StatData describes the data of an object. For a head, the size is that of its segments up to the
// first gap, and it is cold if any of them is.
func (s Store) StatData(ctx context.Context, id string) (objects.Info, error) {
	info, err := s.Stat(ctx, ObjectKey(id))
	set := container.SetOf(id)
	if err != nil || set == "" {
		return info, err
	}
	list, err := s.List(ctx, set.Prefix())
	info.Size = 0
	for _, o := range list {
		if info.Size%set.Size() == 0 && o.Key == set.Key(info.Size/set.Size()) {
			if o, err = s.Measure(ctx, o); err != nil {
				break
			}
			if o.Size == UnknownSize {
				o.Size = set.Size()
			}
			info.Size, info.Cold = info.Size+o.Size, info.Cold || o.Cold
		}
	}
	return info, err
}

// openAt is [Store.Open] for the object or the segments at a place.
func (s Store) openAt(ctx context.Context, at Place, off, n int64) (_ io.Reader, done func(), _ error) {
	if set := joinedSet(at); set != "" {
		j := &joined{ctx: ctx, store: s, set: set, pos: off, end: toTheEnd}
		if n >= 0 {
			j.end = off + n
		}
		return j, j.close, nil
	}
	body, done, err := s.Open(ctx, ObjectKey(at.Object), off, n)
	if set := container.SetOf(at.Object); set != "" && errors.Is(err, objects.ErrCold) {
		err = cmp.Or(s.warmAll(ctx, set), err)
	}
	return body, done, err
}

// warmAll asks for all segments at once, since a store may take a day for each request.
func (s Store) warmAll(ctx context.Context, set container.SegmentSet) error {
	if s.leavesCold {
		return nil
	}
	list, err := s.List(ctx, set.Prefix())
	if err != nil {
		return s.warmUnlisted(ctx, set, err)
	}
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	for _, o := range list {
		dog.restart(0)
		if err := env.Ignore(s.raw.Warm(dog.ctx, o.Key, s.options()), unix.ENOENT); err != nil {
			return dog.explain(s, err)
		}
	}
	return nil
}

// joined reads a range of a set, with a request for each segment.
type joined struct {
	ctx      context.Context
	store    Store
	set      container.SegmentSet
	pos, end int64

	body  io.Reader
	done  func()
	until int64 // the end of the open request
}

// openError is the failure of a request for a segment. Unlike EIO in the middle of an object, it
// says nothing against the copy.
type openError struct{ error }

func (j *joined) Read(b []byte) (int, error) {
	if j.pos == j.end {
		return 0, io.EOF
	}
	if j.body == nil {
		if err := j.open(); err != nil {
			return 0, err
		}
	}
	n, err := j.body.Read(b[:min(int64(len(b)), j.until-j.pos)])
	if j.pos += int64(n); j.pos == j.until {
		j.close()
		return n, nil
	}
	return n, err
}

func (j *joined) open() (err error) {
	i, off := j.pos/j.set.Size(), j.pos%j.set.Size()
	j.until = j.pos + min(j.set.Size()-off, j.end-j.pos)
	j.body, j.done, err = j.store.Open(j.ctx, j.set.Key(i), off, j.until-j.pos)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.ENOENT): // that error would rule out the other segments too
		return fmt.Errorf("%v: %s is gone: %w", j.store, j.set.Key(i), unix.EIO)
	case errors.Is(err, objects.ErrCold):
		err = cmp.Or(j.store.warmAll(j.ctx, j.set), err)
	}
	return openError{err}
}

func (j *joined) close() {
	if j.body != nil {
		j.done()
		j.body = nil
	}
}

// checkHead fails if the head of a segmented copy is gone. A recall can do without it, but tar and
// a restore cannot.
func (f *Fetcher) checkHead(ctx context.Context, c *container.Copy) error {
	if container.SetOf(c.Object) == "" {
		return nil
	}
	return f.readRange(ctx, PlaceOf(c), 0, make([]byte, 1), 1, 0)
}

// SumOfSegment reads a segment of a size, and returns the XXH64 of its bytes.
func (set *Set) SumOfSegment(
	ctx context.Context, s Store, name string, of container.SegmentSet, i, size int64,
) (uint64, error) {
	var body io.Reader
	if s.Traits().HasRanges {
		part := container.Range{Off: i * of.Size(), End: i*of.Size() + size}
		from, at := set.NewFetcher(), Place{name, of.Prefix()}
		from.want(at, part)
		ranges := from.openRanges(ctx, s, at, part)
		defer ranges.close()
		body = ranges
	} else {
		whole, done, err := s.Open(ctx, of.Key(i), 0, -1)
		if err != nil {
			return 0, err
		}
		defer done()
		body = whole
	}
	sum := xxhash.New()
	_, err := io.CopyBuffer(sum, body, make([]byte, min(size+1, pieceSize)))
	if open, ok := err.(openError); ok {
		err = open.error
	}
	return sum.Sum64(), err
}
