// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"context"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/copier"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
)

// An object has its files in the order of their paths, so one request can serve many small files.
// This file says which of them belong together, and extents.go keeps their bytes.

// maxRunGap is how many bytes may lie between two copies of a run. Their headers take fewer.
const maxRunGap = 16 << 10

// run is a part of an object that has only small files of one directory.
type run struct {
	at destination.Place
	container.Range
}

// fitsCache reports whether a part of an object is small, and can exist.
func fitsCache(off, n int64) bool {
	isValid := n > 0 && off >= 0 && off < 1<<60
	return isValid && n <= container.DefaultPieceSize
}

// isSmall reports whether a copy is read through the cache of extents.
func isSmall(c *container.Copy) bool {
	isInOnePlace := c.Pieces == container.Span{} && container.SetOf(c.Object) == ""
	return isInOnePlace && fitsCache(c.Offset, destination.StoredBytes(c))
}

func rangeOf(c *container.Copy) container.Range {
	return container.Range{Off: c.Offset, End: c.Offset + destination.StoredBytes(c)}
}

// findRuns gives the files of a directory their runs.
func findRuns(files []*File) {
	type member struct {
		file *File
		copy *container.Copy
	}
	var members []member
	for _, f := range files {
		for i := range f.Copies {
			if isSmall(&f.Copies[i]) {
				members = append(members, member{f, &f.Copies[i]})
			}
		}
	}
	slices.SortFunc(members, func(x, y member) int { return destination.Compare(x.copy, y.copy) })
	last := new(run)
	for _, m := range members {
		at := destination.PlaceOf(m.copy)
		if at != last.at || m.copy.Offset > last.End+maxRunGap {
			last = &run{at, rangeOf(m.copy)}
		}
		last.End = max(last.End, rangeOf(m.copy).End)
		m.file.runs = append(m.file.runs, last)
	}
}

// Replacing returns f for use in place of an earlier result for the same file, which may be nil.
// Only a listing finds the runs of a file, so f takes over those of the earlier result.
func (f *File) Replacing(earlier *File) *File {
	if f.runs != nil || earlier == nil {
		return f
	}
	both := *f
	both.runs = earlier.runs
	return &both
}

// demandFor returns what the first request for a copy would read, if that is small: all of the
// copy, or its table of pieces. The tables of an object lie side by side.
func (f *File) demandFor(c *container.Copy) (w demand, ok bool) {
	w.at = destination.PlaceOf(c)
	if !isSmall(c) {
		w.Range = container.Range{Off: c.Pieces.Offset, End: c.Pieces.Offset + c.Pieces.Size}
		w.run = container.Range{Off: w.Off - maxRunGap, End: w.End + maxRunGap}
		w.worth = maxRunGap
		return w, fitsCache(c.Pieces.Offset, c.Pieces.Size)
	}
	w.Range = rangeOf(c)
	w.run = w.Range
	w.worth = w.End - w.Off + copier.MemberBytes + min(max(c.Overhead, 0), maxRunGap)
	for _, run := range f.runs {
		if run.at == w.at {
			w.run = run.Range
		}
	}
	return w, true
}

// preload gives a fetcher the bytes of [File.demandFor]. If they are missing or damaged, it leaves
// the verdict to the fetcher's own request, since a bad sector may be in another file.
func (r *Reader) preload(ctx context.Context, from *destination.Fetcher, c *container.Copy) error {
	w, ok := r.file.demandFor(c)
	if !ok {
		return nil
	}
	b, err := r.library.extents.read(w, func(part container.Range) ([]byte, error) {
		s, err := from.Destinations().Store(ctx, c.Destination)
		if err != nil {
			return nil, err
		}
		return s.Get(ctx, destination.ObjectKey(c.Object), part.Off, part.End-part.Off)
	})
	switch {
	case err == nil:
		from.Preload(w.at, w.Range, b)
	case env.Is(err, unix.EIO, unix.ENOENT):
		return nil
	case !env.Is(err, objects.ErrCold):
		from.Destinations().Get(c.Destination).Reads.Note(err)
	}
	return err
}
