// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/source"
	"scoutfs/format"
)

// attachedMark is the xattr of a file that is a block device. See
// doc/reference/semantics.md#the-mark.
const attachedMark = "scoutfs.hide.block"

// IsAttached reports whether the file is a block device, whose data changes under one version.
func (f *File) IsAttached() bool {
	return slices.ContainsFunc(f.Xattrs, func(x container.Xattr) bool { return x.Name == attachedMark })
}

// HasSums reports whether the file has read checksums for its present data, or for a part of it.
func (f *File) HasSums() bool { return f.sums != 0 && f.sums == f.DataVersion }

// IsUnchecked reports whether a file has a copy and online data, but no read checksums.
func (f *File) IsUnchecked() bool {
	isOwn := func(c container.Copy) bool { return !source.Is(c.Destination) }
	hasAny := f.sums >= f.DataVersion || f.KeepsSums() // the marks may be newer than the attributes
	return f.Online > 0 && !hasAny && slices.ContainsFunc(f.Copies, isOwn)
}

// LacksSums reports whether a file is unchecked although it should have read checksums.
func (f *File) LacksSums() bool { return f.Rule.ChecksReads() && f.IsUnchecked() && !f.IsAttached() }

// Watch has the volume record the changes of a file from now on, so that its copy for a destination
// gives checksums to all other chunks. That holds for a copy of the version that the file has now,
// or of a later one. Watch reports whether the file is watched.
//
// A copy that accepts any version has the watch of its destination. All others share one, so that
// their vain attempts at a file that never rests do not spoil that watch.
func (t *Table) Watch(f *File, destination string, anyVersion bool) bool {
	if f.Size <= format.ChunkSize || f.HasSums() || NewSums(f) == nil {
		return false
	}
	name := format.WatchNames[0]
	if own := format.WatchNames[1:]; anyVersion {
		name = own[max(f.Rule.Rank(destination), 0)%len(own)]
	}
	return t.watch(f, name, "a file gets no read checksums if it changes during its copy")
}

// watch begins a watch, and reports whether it has. It logs the consequence of a failure.
func (t *Table) watch(f *File, name, consequence string) bool {
	err := t.volume.SetHidden(f.Ino, name, "", 0)
	if env.Ignore(err, unix.ESTALE, unix.EINVAL) != nil { // a daemon that lacks the watch gives EINVAL
		t.env.Rare.Warn("watch", consequence+": see 'scoutfs health'", "path", f.Path(), "err", err)
	}
	return err == nil
}

// RefreshWithSums is [Table.Refresh] that also finds out which checksums the file has now.
func (t *Table) RefreshWithSums(f *File) {
	if !t.Refresh(f) {
		return
	}
	if now, err := t.Marked(f.Ino); err == nil { // otherwise a bad chunk counts as any failed read
		f.sums = now.sums
		f.changes = now.changes
	}
}

// Sums computes the read checksums of a file from its contents, which it gets as package container
// describes. A chunk that is all a hole gets none. A nil *Sums drops what it gets.
type Sums struct {
	ino     format.Ino
	version uint64
	size    int64

	pos    int64  // the end of the bytes that it has seen
	sum    uint32 // the checksum of the present chunk so far
	tables []sumsTable
}

type sumsTable struct {
	off uint64 // an offset in the chunk that has the first checksum of the table
	format.Sums
}

// NewSums returns nil unless the file should have read checksums.
func NewSums(f *File) *Sums {
	if !f.Rule.ChecksReads() || f.Version != f.DataVersion || f.IsAttached() {
		return nil
	}
	return &Sums{ino: f.Ino, version: f.DataVersion, size: f.Size}
}

// SkipTo says that the next bytes are those from off on. Unless they continue the last ones, the
// chunk that off cuts gets no checksum.
func (s *Sums) SkipTo(off int64) {
	if s != nil && off != s.pos {
		s.pos, s.sum = off+min(-off&(format.ChunkSize-1), s.size-off), 0
	}
}

var zeroChunk [format.ChunkSize]byte

// FillTo says that the file has only zeros from the last bytes up to off.
func (s *Sums) FillTo(off int64) {
	if s == nil || off <= s.pos {
		return
	}
	s.add(zeroChunk[:min(-s.pos&(format.ChunkSize-1), off-s.pos)])
	if off < s.size {
		s.pos = max(s.pos, off&^(format.ChunkSize-1))
		s.add(zeroChunk[:off-s.pos])
	}
}

// WriteAt implements [io.WriterAt].
func (s *Sums) WriteAt(b []byte, off int64) (int, error) {
	if s != nil {
		s.FillTo(off)
		s.add(b[min(max(s.pos-off, 0), int64(len(b))):])
	}
	return len(b), nil
}

func (s *Sums) add(b []byte) {
	const span = format.ChunkSize * format.TableChunks
	for len(b) > 0 {
		off := uint64(s.pos)
		n := min(int64(len(b)), format.ChunkSize-s.pos%format.ChunkSize)
		s.sum = format.ChunkSum(s.sum, b[:n])
		b, s.pos = b[n:], s.pos+n
		if s.pos%format.ChunkSize != 0 && s.pos < s.size {
			return
		}
		if len(s.tables) == 0 || s.tables[len(s.tables)-1].off/span != off/span {
			s.tables = append(s.tables, sumsTable{off, format.NewSums(s.version)})
		}
		last := &s.tables[len(s.tables)-1]
		last.Sums = last.With(off, s.sum)
		s.sum = 0
	}
}

// Store gives the file the checksums of the chunks up to an offset. The caller must know that the
// bytes were those of a copy. The volume refuses if it does not know all changes since their
// version. Unless the file has other checksums, it then counts as one that [File.LacksSums].
func (s *Sums) Store(v env.Volume, end int64) error {
	if s == nil {
		return nil
	}
	s.FillTo(end)
	tables := s.tables
	s.tables = nil
	for _, t := range tables {
		if err := v.SetHidden(s.ino, string(format.AppendSumsName(nil, t.off)), string(t.Sums), 0); err != nil {
			return env.Wrap(env.Ignore(err, unix.ESTALE), "store its read checksums")
		}
	}
	return nil
}
