// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/source"
	"scoutfs/client"
	"scoutfs/format"
)

// This file compares the online data of a file with what its copies have.

// ComparableCopies returns those of [Table.CopiesToTry] whose checksum the online data must have.
func (t *Table) ComparableCopies(f *File) []*container.Copy {
	return slices.DeleteFunc(t.CopiesToTry(f), func(c *container.Copy) bool {
		return c.Size != f.Size || source.LacksSum(c) || f.IsAttached()
	})
}

// CanCompareAll reports whether one checksum of a copy covers all online data of a file.
func (t *Table) CanCompareAll(f *File) bool { return f.Offline == 0 && len(t.ComparableCopies(f)) > 0 }

// Compare reads the online data of a file, and fails with EIO unless that has its checksums. These
// are the read checksums unless [Table.CanCompareAll] holds.
func (t *Table) Compare(ctx context.Context, f *File, pace func(int) error) error {
	if t.CanCompareAll(f) {
		return t.compareWithCopies(ctx, f, pace)
	}
	online, err := t.OnlineRanges(f)
	if err != nil {
		return err
	}
	return t.CheckRanges(ctx, f, online, pace)
}

// CompareSmall is [Table.Compare] for those of some files that take one read, and they share their
// waits for the device. It returns the files that are right. The caller compares the others alone.
func (t *Table) CompareSmall(ctx context.Context, files []*File, pace func(int) error) map[*File]bool {
	isRight := make(map[*File]bool)
	compare := func(t *Table, f *File, _ []byte) { isRight[f] = t.Compare(ctx, f, pace) == nil }
	room := rooms.Get().(*[ReadAhead]byte)
	defer rooms.Put(room)
	for len(files) > 0 && ctx.Err() == nil {
		var small, others []*File
		for size, n := int64(0), 0; len(files) > 0 && n < env.MaxTogether && size <= ReadAhead-readSize; n++ {
			switch f := files[0]; {
			case f.Size <= SmallFile:
				small, size = append(small, f), size+f.Room()
			case f.Size <= readSize: // a tree call would wait once for each or every other one
				others, size = append(others, f), size+f.Room()
			}
			files = files[1:]
		}
		FetchingData(t, small, room[:], func(f *File) *File { return f }, compare)
		Together(t, others, func(t *Table, _ int, f *File) { compare(t, f, nil) })
	}
	return isRight
}

var rooms = sync.Pool{New: func() any { return new([ReadAhead]byte) }}

// compareWithCopies fails with [ErrDiffers] unless the data has the checksum of its copies, and
// otherwise completes the file's read checksums.
func (t *Table) compareWithCopies(ctx context.Context, f *File, pace func(int) error) error {
	extents, err := t.Layout(f)
	if err != nil {
		return err
	}
	paced := container.WriterFunc(func(b []byte, _ int64) error { return pace(len(b)) })
	if err := t.ReadOnline(ctx, paced, f, extents, false); err != nil || !f.Rule.ChecksReads() {
		return err
	}
	if f.Differs() { // the data is right, so a checksum may be wrong
		if err := t.remove(f.Ino, format.FirstSums); err != nil {
			return err
		}
	}
	if f.Differs() || f.IsUnchecked() || f.Size > format.ChunkSize {
		t.fillSums(ctx, f, false)
	}
	return nil
}

// OnlineRanges returns the ranges of a file that are on the data device.
func (t *Table) OnlineRanges(f *File) (m container.Map, _ error) {
	err := t.EachExtent(f, func(e client.Extent) error {
		if !e.Offline && !e.Unwritten {
			m = m.Add(container.Range{Off: e.Off, End: e.End}, 0)
		}
		return nil
	})
	return m, err
}

// CheckRanges has the volume compare ranges of a file with their read checksums. EIO if they
// differ.
func (t *Table) CheckRanges(ctx context.Context, f *File, m container.Map, pace func(int) error) error {
	buf := make([]byte, min(m.Bytes(), readSize))
	for r := range m.Cut(readSize) {
		n, err := t.volume.ReadOnline(f.Ino, f.versionToRead(), r.Off, buf[:r.End-r.Off])
		if err := env.First(ctx.Err(), err, pace(max(n, 0))); err != nil {
			return err
		}
	}
	return nil
}

// ReadAround fills buf from a file without checking it, and calls fn for the parts that the device
// can read.
func (t *Table) ReadAround(f *File, off int64, buf []byte, fn func(b []byte, off int64) error) error {
	switch n, err := t.volume.ReadUnchecked(f.Ino, f.versionToRead(), off, buf); {
	case err == nil && n == len(buf):
		return fn(buf, off)
	case err != nil && !errors.Is(err, unix.EIO):
		return err
	case len(buf) <= container.BlockSize:
		return nil
	}
	half := (len(buf)/2 + container.BlockSize - 1) &^ (container.BlockSize - 1)
	if err := t.ReadAround(f, off, buf[:half], fn); err != nil {
		return err
	}
	return t.ReadAround(f, off+int64(half), buf[half:], fn)
}
