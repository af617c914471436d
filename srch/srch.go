// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package srch maintains the search files: indexes of the inodes that have an xattr of a
// given name.
//
// A file is a radix tree of 64 KiB metadata blocks. Data blocks are numbered
// densely from 0 and hold delta coded entries; parents hold 4094 references.
//
//	SrchFile -> parent -> parent -> data block: header | first last tail | nr bytes | entries ...
//	entry: u16 (bytes of hash | bytes of ino << 4 | bytes of id << 8), then the
//	low bytes of the three zigzag coded differences to the entry before
//
// A log file holds entries in the order of arrival; a mount appends to it in
// each transaction, copying on write. Two equal entries cancel each other: one was
// written when the xattr was made, the other when it was removed.
//
// Mounts compact files in the background, so that a search reads only parts of a few
// files. A compaction can stop and continue at any block:
//
//	4 log files ------ LOG -----> 1 sorted file ----.   inputs: DELETE frees them
//	4 sorted files --- SORTED --> 1 sorted file <---'
//	  of one size class
//
// Lengths of files count data blocks, lengths of entries bytes. Nothing here
// locks: a file belongs to the transaction that changes it.
// See doc/reference/format.md#search-files.
package srch

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math/bits"

	"scoutfs/format"
)

// MaxEntrySize is the longest encoding of an entry in bytes.
const MaxEntrySize = 2 + 3*8

// ErrShort is the error if the bytes end within an entry.
var ErrShort = errors.New("srch: entry is cut off")

// Compare orders entries by hash, inode number and id.
func Compare(a, b *format.SrchEntry) int {
	switch {
	case a.Hash != b.Hash:
		return cmp.Compare(a.Hash, b.Hash)
	case a.Ino != b.Ino:
		return cmp.Compare(a.Ino, b.Ino)
	}
	return cmp.Compare(a.ID, b.ID)
}

// zigzag codes a wrapped difference so that small ones of both signs are small.
func zigzag(d uint64) uint64 { return d<<1 ^ uint64(int64(d)>>63) }

func unzigzag(z uint64) uint64 {
	if z&1 != 0 {
		return ^(z >> 1)
	}
	return z >> 1
}

// AppendEntry appends e's encoding after the entry prev, which is zero at the
// start of a block. See doc/reference/format.md#search-entries.
func AppendEntry(b []byte, prev, e *format.SrchEntry) []byte {
	z := [3]uint64{zigzag(e.Hash - prev.Hash), zigzag(uint64(e.Ino - prev.Ino)), zigzag(e.ID - prev.ID)}
	at := len(b)
	b = append(b, 0, 0)
	var lens uint16
	for i, v := range z {
		n := (bits.Len64(v) + 7) / 8
		lens |= uint16(n) << (4 * i)
		for range n {
			b = append(b, byte(v))
			v >>= 8
		}
	}
	binary.LittleEndian.PutUint16(b[at:], lens)
	return b
}

// DecodeEntry decodes the entry at the start of b that follows prev, and
// returns how many bytes it takes. It returns ErrShort if b is too short.
func DecodeEntry(b []byte, prev *format.SrchEntry) (e format.SrchEntry, n int, err error) {
	if len(b) < 2 {
		return e, 0, ErrShort
	}
	lens := binary.LittleEndian.Uint16(b)
	n = 2
	var d [3]uint64
	for i := range d {
		l := min(int(lens>>(4*i)&15), 8)
		if len(b) < n+l {
			return e, 0, ErrShort
		}
		var z uint64
		for j := range l {
			z |= uint64(b[n+j]) << (8 * j)
		}
		d[i] = unzigzag(z)
		n += l
	}
	return format.SrchEntry{Hash: prev.Hash + d[0], Ino: prev.Ino + format.Ino(d[1]), ID: prev.ID + d[2]}, n, nil
}
