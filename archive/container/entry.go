// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/url"
	"strconv"
	"syscall"
	"unicode/utf8"

	"scoutfs/format"
)

// Entry is all that is needed to make an inode again, and where its data is. Indexes and dumps are
// lists of entries.
type Entry struct {
	Ino  format.Ino `json:"ino"`
	Seq  uint64     `json:"seq"`  // the volume's stable sequence number before the inode was read
	Seen int64      `json:"seen"` // when it was read, in nanoseconds; orders entries with the same Seq

	Links     []Link  `json:"links,omitempty"` // none for the root
	Mode      uint32  `json:"mode"`
	UID       uint32  `json:"uid"`
	GID       uint32  `json:"gid"`
	Size      int64   `json:"size"`
	Atime     Time    `json:"atime"`
	Mtime     Time    `json:"mtime"`
	Crtime    Time    `json:"crtime"`
	Rdev      uint64  `json:"rdev,omitempty"`
	Target    Name    `json:"target,omitempty"`
	Project   uint64  `json:"project,omitempty"`
	Retention bool    `json:"retention,omitempty"`
	Xattrs    []Xattr `json:"xattrs,omitempty"`

	Version uint64 `json:"version,omitempty"` // the data version
	Copies  []Copy `json:"copies,omitempty"`  // includes the copies of older versions
}

// Time is seconds and nanoseconds since 1970.
type Time [2]int64

// Link is a name of an inode. A restore goes by the directory, which may have been renamed since;
// the path is for people, and for directories that have no entry.
type Link struct {
	Dir  format.Ino `json:"dir"`
	Path Name       `json:"path"`
}

// Xattr is an extended attribute or an ACL.
type Xattr struct {
	Name  Name   `json:"name"`
	Value []byte `json:"value"`
}

// Copy is one version of a file's data in an object.
type Copy struct {
	Destination string `json:"destination"`
	Object      string `json:"object"`
	Version     uint64 `json:"version"`
	Offset      int64  `json:"offset"` // the place of the first byte in the object
	Size        int64  `json:"size"`
	Sum         Sum    `json:"xxh64"`
	Verified    int64  `json:"verified,omitempty"` // when it was last read and found right, in seconds
	Damaged     bool   `json:"damaged,omitempty"`

	// Records of release 0.2 lack these.
	Mtime  Time  `json:"mtime,omitzero"`   // the file's mtime at this version
	Stored int64 `json:"stored,omitempty"` // bytes of a sparse copy in the object
	// Anchor names a hard link to the data in the object, below .scoutfs-archive/inodes/.
	Anchor string `json:"anchor,omitempty"`
	// Overhead is the bytes of that link, and of the directories that the object has for this file.
	Overhead int64 `json:"overhead,omitempty"`
	// Pieces is the table with a checksum for each piece of a large copy.
	Pieces Span `json:"pieces,omitzero"`
	// SHA256 is the digest of the contents as sha256sum prints it, if a rule has asked for it.
	SHA256 string `json:"sha256,omitempty"`
	// IsMixed says that the file was overwritten while it was read, so the copy may have parts of
	// later versions. A copy without that mark is exact.
	IsMixed bool `json:"mixed,omitempty"`

	// These have a meaning only in the volume that the file is in.
	Metadata Sum    `json:"-"` // a checksum of the names and attributes that the destination knows
	DataSeq  uint64 `json:"-"` // the file's data_seq at this version
}

// Type returns the type bits of the mode.
func (e *Entry) Type() uint32 { return e.Mode & syscall.S_IFMT }

// HasData reports whether the entry alone does not suffice to restore the inode.
func (e *Entry) HasData() bool { return e.Type() == syscall.S_IFREG && e.Size > 0 && e.Version > 0 }

// Path returns the first path, "." for the root.
func (e *Entry) Path() string {
	if len(e.Links) == 0 {
		return "."
	}
	return string(e.Links[0].Path)
}

// Sum is an XXH64 checksum. As text it has the form of xxhsum.
type Sum uint64

// MarshalText implements encoding.TextMarshaler.
func (s Sum) MarshalText() ([]byte, error) {
	return hex.AppendEncode(nil, binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(s))), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Sum) UnmarshalText(b []byte) error {
	n, err := strconv.ParseUint(string(b), 16, 64)
	*s = Sum(n)
	return err
}

// Name is any bytes. JSON strings must be UTF-8, so other bytes and the percent sign are written as
// %XX.
type Name string

// MarshalText implements encoding.TextMarshaler.
func (n Name) MarshalText() ([]byte, error) {
	b := make([]byte, 0, len(n))
	for s := string(n); s != ""; {
		r, size := utf8.DecodeRuneInString(s)
		if r == '%' || r == utf8.RuneError && size == 1 {
			b = fmt.Appendf(b, "%%%02X", s[0])
		} else {
			b = append(b, s[:size]...)
		}
		s = s[size:]
	}
	return b, nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *Name) UnmarshalText(b []byte) error {
	s, err := url.PathUnescape(string(b))
	*n = Name(s)
	return err
}
