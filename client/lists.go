// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"iter"
	"math"
	"runtime"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// The ioctls that return a list in pages. An iterator stops after an error, and can be used once.
// Slices in its elements are valid until it continues.

// Elements in a page.
const (
	walkPage    = 128
	extentsPage = 4096
	waitersPage = 256
	xattrsPage  = 16384 // totals, or entries of the xattr index
	rulesPage   = 256
	hiddenPage  = 4096 // bytes of names
)

// paged returns the elements of the pages that read stores in a buffer of the given size, up to an
// empty page. advance moves the position behind the last element of a page, and reports whether
// there can be more.
func paged[T any](size int, read func(buf []T) ([]T, error), advance func(last *T) bool) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for buf := make([]T, size); ; {
			page, err := read(buf)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, e := range page {
				if !yield(e, nil) {
					return
				}
			}
			if len(page) == 0 || !advance(&page[len(page)-1]) {
				return
			}
		}
	}
}

// Index names an index of inodes.
type Index uint8

// The indexes order inodes by the last change of anything, and by that of their contents.
const (
	MetaSeq Index = iota
	DataSeq
)

// EndOfIndex is the greatest position in an [Index].
var EndOfIndex = format.IocWalkEntry{Major: math.MaxUint64, Minor: math.MaxUint32, Ino: math.MaxUint64}

// NextWalkEntry is the position after e; ok is false if there is none.
func NextWalkEntry(e format.IocWalkEntry) (_ format.IocWalkEntry, ok bool) {
	if e.Ino++; e.Ino == 0 {
		if e.Minor++; e.Minor == 0 {
			if e.Major++; e.Major == 0 {
				return e, false
			}
		}
	}
	return e, true
}

// WalkInodes stores one page of an index in buf, with entries from first to last.
func (f File) WalkInodes(index Index, first, last format.IocWalkEntry, buf []format.IocWalkEntry,
) ([]format.IocWalkEntry, error) {
	arg := format.IocWalkInodesArgs{First: first, Last: last, NrEntries: uint32(len(buf)), Index: uint8(index)}
	return withArray(f, format.IocWalkInodes, &arg, &arg.EntriesPtr, buf)
}

// Inodes lists the entries of an index from first to last.
func (f File) Inodes(index Index, first, last format.IocWalkEntry) iter.Seq2[format.IocWalkEntry, error] {
	return paged(walkPage, func(buf []format.IocWalkEntry) ([]format.IocWalkEntry, error) {
		return f.WalkInodes(index, first, last, buf)
	}, func(e *format.IocWalkEntry) (ok bool) {
		first, ok = NextWalkEntry(*e)
		return ok
	})
}

// getExtents stores one page of extents in buf: those that end after a block.
func (f File) getExtents(iblock uint64, buf []format.IocExtent) ([]format.IocExtent, error) {
	arg := format.IocGetExtentsArgs{Iblock: iblock, NrExtents: uint64(len(buf))}
	return withArray(f, format.IocGetExtents, &arg, &arg.ExtentsPtr, buf)
}

// Extents lists the extents of the file.
func (f File) Extents() iter.Seq2[format.IocExtent, error] {
	var iblock uint64
	return paged(extentsPage, func(buf []format.IocExtent) ([]format.IocExtent, error) {
		return f.getExtents(iblock, buf)
	}, func(e *format.IocExtent) bool {
		iblock = e.Logical + e.Blocks
		return true
	})
}

// DataWaiting lists the blocks for which applications of this mount wait, after a block of an
// inode.
func (f File) DataWaiting(ino format.Ino, iblock uint64) iter.Seq2[format.IocDataWaitingEntry, error] {
	arg := format.IocDataWaitingArgs{AfterIno: ino, AfterIblock: iblock, EntsNr: waitersPage}
	return paged(waitersPage, func(buf []format.IocDataWaitingEntry) ([]format.IocDataWaitingEntry, error) {
		return withArray(f, format.IocDataWaiting, &arg, &arg.EntsPtr, buf)
	}, func(e *format.IocDataWaitingEntry) bool {
		arg.AfterIno, arg.AfterIblock = e.Ino, e.Iblock
		return true
	})
}

// readTotals stores one page of totals in buf, from a name on.
func (f File) readTotals(from [3]uint64, buf []format.IocXattrTotal) ([]format.IocXattrTotal, error) {
	room := len(buf) * format.Size[format.IocXattrTotal]()
	arg := format.IocReadXattrTotalsArgs{PosName: from, TotalsBytes: uint64(room)}
	return withArray(f, format.IocReadXattrTotals, &arg, &arg.TotalsPtr, buf)
}

// XattrTotals lists all totals of the volume.
func (f File) XattrTotals() iter.Seq2[format.IocXattrTotal, error] {
	var from [3]uint64
	return paged(xattrsPage, func(buf []format.IocXattrTotal) ([]format.IocXattrTotal, error) {
		return f.readTotals(from, buf)
	}, func(e *format.IocXattrTotal) (ok bool) {
		from, ok = e.Next()
		return ok
	})
}

// XattrIndex lists the entries of the xattr index from first to last.
func (f File) XattrIndex(first, last format.IocXattrIndexEntry) iter.Seq2[format.IocXattrIndexEntry, error] {
	arg := format.IocReadXattrIndexArgs{First: first, Last: last, EntriesNr: xattrsPage}
	return paged(xattrsPage, func(buf []format.IocXattrIndexEntry) ([]format.IocXattrIndexEntry, error) {
		return withArray(f, format.IocReadXattrIndex, &arg, &arg.EntriesPtr, buf)
	}, func(e *format.IocXattrIndexEntry) (ok bool) {
		arg.First, ok = e.Next()
		return ok && !last.Less(&arg.First)
	})
}

// QuotaRules returns all rules in the order in which they are stored. It fails with EOPNOTSUPP on
// format version 1.
func (f File) QuotaRules() (all []format.QuotaRule, _ error) {
	buf := make([]format.QuotaRule, rulesPage)
	for arg := (format.IocGetQuotaRulesArgs{RulesNr: rulesPage}); ; { // the ioctl moves its position
		page, err := withArray(f, format.IocGetQuotaRules, &arg, &arg.RulesPtr, buf)
		if len(page) == 0 {
			return all, err
		}
		all = append(all, page...)
	}
}

// HiddenXattrs lists the names of the file's xattrs that have the tag hide.
func (f File) HiddenXattrs() iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		buf := make([]byte, hiddenPage)
		for arg := (format.IocListxattrHiddenArgs{BufBytes: hiddenPage}); ; { // the ioctl moves its position
			page, err := withArray(f, format.IocListxattrHidden, &arg, &arg.BufPtr, buf)
			if err != nil {
				yield(nil, err)
			}
			if len(page) == 0 {
				return
			}
			for name := range bytes.SplitSeq(bytes.TrimSuffix(page, []byte{0}), []byte{0}) {
				if !yield(name, nil) {
					return
				}
			}
		}
	}
}

// SearchXattrs lists the inodes that had an xattr at the last commit, in pages of at most the given
// size. It fails with EINVAL if the name lacks the tag srch.
func (f File) SearchXattrs(name string, pageSize int) iter.Seq2[[]format.Ino, error] {
	return func(yield func([]format.Ino, error) bool) {
		var pin runtime.Pinner
		defer pin.Unpin()
		buf := make([]format.Ino, pageSize)
		arg := format.IocSearchXattrsArgs{
			LastIno: math.MaxUint64, NrInodes: uint64(pageSize), NamePtr: address(&pin, []byte(name+"\x00")),
			NameBytes: uint16(min(len(name), math.MaxUint16)), // which is too long as well
		}
		for arg.OutputFlags&format.IocSearchXattrsEnd == 0 {
			page, err := withArray(f, format.IocSearchXattrs, &arg, &arg.InodesPtr, buf)
			if err != nil {
				yield(nil, err)
			}
			if len(page) == 0 {
				return
			}
			arg.NextIno = page[len(page)-1] + 1
			if !yield(page, nil) || arg.NextIno == 0 {
				return
			}
		}
	}
}

// Path is a path to an inode from the root of the volume, without a leading slash.
type Path struct {
	Dir  format.Ino // has the last name of the path
	Pos  uint64     // the position of that name in Dir
	Path []byte
}

// Paths lists all paths to an inode. It fails with ENAMETOOLONG at a path of about 64 KiB.
func (f File) Paths(ino format.Ino) iter.Seq2[Path, error] {
	return func(yield func(Path, error) bool) {
		buf := scratchPool.Get().(*[scratchSize]byte)
		defer scratchPool.Put(buf)
		arg := format.IocInoPathArgs{Ino: ino, ResultBytes: math.MaxUint16}
		for more := true; more; {
			if _, err := withArray(f, format.IocInoPath, &arg, &arg.ResultPtr, buf[:]); err != nil {
				if err != unix.ENOENT { // which follows the last path
					yield(Path{}, err)
				}
				return
			}
			r, _ := format.Load[format.IocInoPathResult](buf[:])
			path, _, _ := bytes.Cut(buf[format.Size[format.IocInoPathResult]():][:r.PathBytes], []byte{0})
			if !yield(Path{r.DirIno, r.DirPos, path}, nil) {
				return
			}
			arg.DirIno, arg.DirPos, more = nextEntry(r.DirIno, r.DirPos)
		}
	}
}

// ReferringEntries lists the directory entries that lead to an inode.
func (f File) ReferringEntries(ino format.Ino) iter.Seq2[format.ReferringEntry, error] {
	return func(yield func(format.ReferringEntry, error) bool) {
		buf := scratchPool.Get().(*[scratchSize]byte)
		defer scratchPool.Put(buf)
		for arg := (format.IocGetReferringArgs{Ino: ino, EntriesBytes: scratchSize}); ; {
			counted, err := withArray(f, format.IocGetReferringEntries, &arg, &arg.EntriesPtr, buf[:])
			if err != nil {
				yield(format.ReferringEntry{}, err)
			}
			if len(counted) == 0 {
				return
			}
			rest := buf[:]
			for range counted { // the result counts entries, not bytes
				e, next, ok := format.ParseReferringEntry(rest)
				if !ok {
					yield(format.ReferringEntry{}, unix.EBADMSG)
					return
				}
				rest = next
				arg.DirIno, arg.DirPos, ok = nextEntry(e.DirIno, e.DirPos)
				if !yield(e, nil) || e.Last || !ok {
					return
				}
			}
		}
	}
}

// nextEntry is the directory position after another; ok is false at the end.
func nextEntry(dir format.Ino, pos uint64) (_ format.Ino, _ uint64, ok bool) {
	if pos++; pos == 0 {
		dir++
	}
	return dir, pos, dir != 0 || pos != 0
}
