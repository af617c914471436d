// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/source"
	"scoutfs/client"
)

const (
	// MinHoles is how many bytes of holes make a file sparse.
	MinHoles = 64 << 10
	// maxJoined is the largest hole that counts as data if a file has too many ranges.
	maxJoined = 16 << 20
)

var (
	// ErrDiffers says that online data does not have the checksum of its version.
	ErrDiffers = fmt.Errorf("its online data differs from its copies, 'scoutfs archive scrub' heals it: %w", unix.EIO)
	// ErrNoCopy says that data is needed that only a copy can have.
	ErrNoCopy = fmt.Errorf("the file is released and has no good copy: %w", unix.EIO)
	// ErrForeign is the error for a file for which [File.IsForeign] holds.
	ErrForeign = fmt.Errorf("other archive software has its data, and 'scoutfs archive import --list' "+
		"can take it over: %w", unix.EIO)
)

// EachExtent calls fn for the extents of a file, cut at its size.
func (t *Table) EachExtent(f *File, fn func(client.Extent) error) error {
	for off := int64(0); off < f.Size; {
		list, err := t.volume.Extents(f.Ino, off)
		if len(list) == 0 {
			return err
		}
		for _, e := range list {
			e.Off, off = max(e.Off, off), e.End
			if e.End = min(e.End, f.Size); e.Off >= e.End {
				continue
			}
			if err := fn(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// Layout returns ranges that have all data of an online file. Preallocated blocks count as holes.
func (t *Table) Layout(f *File) (container.Map, error) {
	if f.Online > f.Size-MinHoles {
		return container.Whole(f.Size), nil
	}
	m, gap := container.Map{}, int64(0)
	err := t.EachExtent(f, func(e client.Extent) error {
		if !e.Unwritten {
			m = m.Add(container.Range{Off: e.Off, End: e.End}, gap)
		}
		for len(m) > container.MaxRanges {
			if gap = max(2*gap, container.BlockSize); gap > maxJoined {
				return fmt.Errorf("it has more than %d ranges of data between large holes: %w",
					container.MaxRanges, unix.EFBIG)
			}
			joined := m[:0]
			for _, r := range m {
				joined = joined.Add(r, gap)
			}
			m = joined
		}
		return nil
	})
	return m, err
}

// compareParts writes the parts of a file that read returns, and compares them with its copies.
func (t *Table) compareParts(ctx context.Context, w io.WriterAt, o *Online,
	read func(part container.Range) ([]byte, error)) error {
	f := o.File
	want, sums, writers := map[bool]container.Sum{}, map[bool]*container.Hasher{}, []io.WriterAt{w} // keyed by IsSparse
	for i := range f.Copies {
		if c := &f.Copies[i]; c.Version == f.DataVersion && c.Size == f.Size && sums[c.IsSparse()] == nil &&
			!Dissents(&f.Entry, c) && !source.LacksSum(c) {
			want[c.IsSparse()], sums[c.IsSparse()] = c.Sum, destination.NewSum(c)
			writers = append(writers, sums[c.IsSparse()])
		}
	}
	all := container.Tee(writers...)
	for part := range o.Ranges.Cut(readSize) {
		b, err := read(part)
		if errors.Is(err, unix.EIO) {
			isBad, _ := t.hasBadChunks(f) // otherwise the EIO stands, which proves nothing
			if isBad {
				err = ErrDiffers
			}
		}
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return err
		}
		if _, err := all.WriteAt(b, part.Off); err != nil {
			return err
		}
		t.env.MeterFor(ctx).Advance(int64(len(b)))
	}
	var verdict error
	for isSparse, sum := range sums {
		if container.Sum(sum.Finish()) != want[isSparse] {
			verdict = ErrDiffers
		}
	}
	if verdict != nil || len(o.Ranges) == 0 && !o.AnyVersion { // no read has confirmed the version
		if _, err := t.readerOf(f)(f.Ino, f.DataVersion, 0, make([]byte, 1)); err != nil {
			return err
		}
	}
	return verdict
}

// CopiesToTry returns the copies of the file's data in the order in which to try them. Damaged ones
// come last: the administrator may have put the object back.
func (t *Table) CopiesToTry(f *File) (list []*container.Copy) {
	costs := make(map[*container.Copy]int)
	for i := range f.Copies {
		c := &f.Copies[i]
		if c.Version != f.Version || c.Size > f.Size || Dissents(&f.Entry, c) || !t.mayRead(c) {
			continue
		}
		list, costs[c] = append(list, c), int(uint8(f.Rule.Rank(c.Destination))) // -1 is last
		if t.destinations.Get(c.Destination).Reads.IsSuspect() {
			costs[c] += 1 << 8
		}
		if c.Damaged {
			costs[c] += 1 << 9
		}
	}
	slices.SortStableFunc(list, func(x, y *container.Copy) int { return cmp.Compare(costs[x], costs[y]) })
	return list
}

// CopiesInUse returns all copies of a file that a recall, a restore or a healing may read.
func (t *Table) CopiesInUse(f *File) []*container.Copy {
	list := t.CopiesToTry(f)
	for i := range f.Copies {
		if c := &f.Copies[i]; f.StandsIn(c) && t.mayRead(c) {
			list = append(list, c)
		}
	}
	return list
}

func (t *Table) mayRead(c *container.Copy) bool {
	return source.Is(c.Destination) || !t.dir.IsLeftOut(c.Destination)
}

// Padded adds zeros to the last block of a copy, as far as a file of the given size reaches. The
// file is longer than its copy if fallocate has extended it: see adoptGrowth.
func Padded(w io.WriterAt, size int64) io.WriterAt {
	return container.WriterFunc(func(b []byte, off int64) error {
		end := off + int64(len(b))
		_, err := w.WriteAt(append(slices.Clip(b), make([]byte, min(-end&(container.BlockSize-1), size-end))...), off)
		return err
	})
}

// PaddedMap returns the ranges that [Padded] writes.
func PaddedMap(m container.Map, size int64) container.Map {
	if n := len(m) - 1; n >= 0 {
		m[n].End += min(-m[n].End&(container.BlockSize-1), size-m[n].End)
	}
	return m
}
