// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"cmp"
	"context"
	"slices"

	"scoutfs/archive/container"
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

// HasSums reports whether the file has read checksums, and has not changed since the archiver has
// first read it.
func (f *File) HasSums() bool { return f.sums != 0 && f.sums == f.DataVersion }

// IsUnchecked reports whether a file has a copy and online data, but no read checksums.
func (f *File) IsUnchecked() bool {
	isOwn := func(c container.Copy) bool { return !source.Is(c.Destination) }
	hasAny := f.sums >= f.DataVersion || f.KeepsSums() // the marks may be newer than the attributes
	return f.Online > 0 && !hasAny && slices.ContainsFunc(f.Copies, isOwn)
}

// LacksSums reports whether a file is unchecked although it should have read checksums.
func (f *File) LacksSums() bool { return f.Rule.ChecksReads() && f.IsUnchecked() && !f.IsAttached() }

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

// wantsSums reports whether the archiver's reads should give checksums to a file.
func (f *File) wantsSums() bool { return f.Rule.ChecksReads() && !f.Differs() && !f.IsAttached() }

// getsSumsByRead is false for data that a copy may still prove wrong.
func (t *Table) getsSumsByRead(f *File) bool { return f.wantsSums() && len(t.ComparableCopies(f)) == 0 }

// gaps returns the data of a file that lacks checksums, or has changed since a version.
func (t *Table) gaps(f *File, version uint64) (m container.Map, _ error) {
	for off := int64(0); off < f.Size; {
		list, err := t.volume.Gaps(f.Ino, version, off)
		if len(list) == 0 {
			return m, err
		}
		for _, gap := range list {
			if off = int64(gap.End); gap.Off < gap.End {
				m = m.Add(container.Range{Off: int64(gap.Off), End: off}, 0)
			}
		}
	}
	return m, nil
}

// FillSums reads the chunks of a file that lack checksums, so that the volume gives them some. With
// anyVersion the file may change meanwhile. After a failure that is left to the next scrub.
func (t *Table) FillSums(ctx context.Context, f *File, anyVersion bool) {
	if f.wantsSums() {
		t.fillSums(ctx, f, anyVersion)
	}
}

func (t *Table) fillSums(ctx context.Context, f *File, anyVersion bool) {
	seen := f.DataVersion
	if anyVersion {
		seen = 0
	}
	// Until the first such read, all chunks count as gaps.
	if f.Differs() || !f.HasSums() && !f.KeepsSums() {
		_, err := t.volume.ReadAndSum(f.Ino, 0, seen, 0, make([]byte, 1))
		if err != nil || f.Size <= format.ChunkSize {
			return
		}
	}
	gaps, _ := t.gaps(f, 0)
	buf := make([]byte, min(gaps.Bytes(), readSize))
	for r := range gaps.Cut(readSize) {
		if _, err := t.volume.ReadAndSum(f.Ino, 0, seen, r.Off, buf[:r.End-r.Off]); cmp.Or(err, ctx.Err()) != nil {
			return
		}
	}
}

// hasBadChunks reports whether reads of this mount have found wrong bytes in a file.
func (t *Table) hasBadChunks(f *File) (bool, error) {
	list, err := t.volume.BadChunks(f.Ino)
	return len(list) > 0, err
}
