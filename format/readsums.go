// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"encoding/binary"
	"hash/crc32"
	"strconv"
	"strings"
)

// Read checksums let a mount check the online data of a file. That of the last chunk is in the
// inode, and the others are in tables, which are hidden xattrs. See
// doc/reference/semantics.md#read-checksums.
const (
	ChunkSize   = 128 << 10 // the bytes of a file that one checksum covers
	TableChunks = 200       // the checksums of one table, which then fits into one item
	TableSpan   = ChunkSize * TableChunks

	// SumsPrefix and a number are the name of a table. The prefix is stored data. It was chosen so
	// that agents up to release 0.5 take it for a faulty record of a copy, and ignore it.
	SumsPrefix = "scoutfs.hide.archive.copy.crc."
	// FirstSums is the first table. Its removal removes all checksums of a file.
	FirstSums = SumsPrefix + "0"
	// HistoryPrefix and the number of a table are the name of its [History].
	HistoryPrefix = SumsPrefix + "since."

	// HeadName has [Changes] whose base is that of the file's tables. They reach the data version
	// in which the archiver has first read the file, and their runs have no checksums.
	HeadName = SumsPrefix + "head"
	// OpenName has [Changes] whose base is the rid of a mount. Their runs have no checksums once
	// that mount is gone.
	OpenName = SumsPrefix + "open"

	sumsHead = 8
)

// AppendTableName appends the name of the table or the history with an offset of the file.
func AppendTableName(b []byte, prefix string, off uint64) []byte {
	return strconv.AppendUint(append(b, prefix...), off/TableSpan, 10)
}

// ParseTableName returns the first offset of the table or the history with a name.
func ParseTableName(name, prefix string) (off uint64, ok bool) {
	number, ok := strings.CutPrefix(name, prefix)
	n, err := strconv.ParseUint(number, 10, 39)
	return n * TableSpan, ok && err == nil
}

// IsOfSums reports whether an xattr is a part of the read checksums. A file can have millions.
func IsOfSums[S string | []byte](name S) bool {
	hasPrefix := len(name) > len(SumsPrefix) && string(name[:len(SumsPrefix)]) == SumsPrefix
	return hasPrefix && string(name) != AppendsName
}

// ChunkSum adds the next bytes of a chunk to its checksum, which begins as 0.
func ChunkSum(sum uint32, b []byte) uint32 { return crc32.Update(sum, castagnoli, b) }

var zeroChunk [ChunkSize]byte

// AddZeros is [ChunkSum] for n zeros.
func AddZeros(sum uint32, n uint64) uint32 { return ChunkSum(sum, zeroChunk[:n]) }

// ReplaceZeros returns the checksum of a chunk after b has taken the place of zeros. rest is the
// number of bytes that follow b in the chunk.
func ReplaceZeros(sum uint32, b []byte, rest uint64) uint32 {
	return sum ^ ^AddZeros(ChunkSum(^uint32(0), b), rest)
}

// Stamp is what a regular file has in the place of next_readdir_pos: flags, the low bits of its
// data version, and the checksum of its last chunk. Another program changes the version and not
// the stamp, which then voids all checksums.
type Stamp uint64

// The flags of a [Stamp].
const (
	StampIsValid  Stamp = 1 << (63 - iota)
	StampHasHead        // the file has the xattr HeadName
	StampHasOpen        // the file has the xattr OpenName
	StampIsCopied       // the archiver has read the file, and its last chunk has not changed since

	stampVersion Stamp = (StampIsCopied - 1) &^ stampSum
	stampSum     Stamp = 1<<32 - 1
)

// StampOf returns the stamp of a regular file, or 0 if it has no valid one.
func StampOf(in *Inode) Stamp {
	if s := Stamp(in.NextReaddirPos); s.Has(StampIsValid) && s == s.For(in.DataVersion) {
		return s
	}
	return 0
}

// Has reports whether a flag is set.
func (s Stamp) Has(flag Stamp) bool { return s&flag != 0 }

// For returns the stamp for a data version.
func (s Stamp) For(version uint64) Stamp { return s&^stampVersion | Stamp(version<<32)&stampVersion }

// Sum returns the checksum of the last chunk, as a table would store it.
func (s Stamp) Sum() uint32 { return uint32(s) }

// WithSum returns the stamp with another [Stamp.Sum].
func (s Stamp) WithSum(stored uint32) Stamp { return s&^stampSum | Stamp(stored) }

// Stored returns the form in which a checksum is stored. A 0 stands for a chunk without one.
func Stored(sum uint32) uint32 { return max(sum, 1) }

// Sums is the value of a table: its base, and then the stored CRC-32C of each chunk.
type Sums []byte

// AppendSums appends a table without checksums, which is also an empty [History].
func AppendSums(b []byte, base uint64) Sums { return binary.LittleEndian.AppendUint64(b, base) }

// Base returns the number that ties a table to its head, or 0 if the table is malformed.
func (t Sums) Base() uint64 {
	if len(t) < sumsHead || len(t) > sumsHead+4*TableChunks || len(t)%4 != 0 {
		return 0
	}
	return binary.LittleEndian.Uint64(t)
}

// IsEmpty reports whether the table has no checksum.
func (t Sums) IsEmpty() bool { return len(t) <= sumsHead }

func entryAt(off uint64, size int) int { return sumsHead + size*int(off/ChunkSize%TableChunks) }

// At returns the stored checksum of the chunk with an offset of the file.
func (t Sums) At(off uint64) uint32 {
	if entryAt(off, 4)+4 > len(t) {
		return 0
	}
	return binary.LittleEndian.Uint32(t[entryAt(off, 4):])
}

// With sets the stored checksum of the chunk with an offset of the file. It may change t.
func (t Sums) With(off uint64, stored uint32) Sums {
	at := entryAt(off, 4)
	t = append(t, make([]byte, max(at+4-len(t), 0))...)
	binary.LittleEndian.PutUint32(t[at:], stored)
	for !t.IsEmpty() && binary.LittleEndian.Uint32(t[len(t)-4:]) == 0 {
		t = t[:len(t)-4]
	}
	return t
}

// History has the base of a table, and then a data version for each of its chunks. The chunk has
// not changed since then, except that it may have grown.
type History []byte

// MaxHistorySize is the size of the largest [History].
const MaxHistorySize = sumsHead + 8*TableChunks

// Base is [Sums.Base].
func (h History) Base() uint64 {
	if len(h) < sumsHead || len(h)%8 != 0 {
		return 0
	}
	return binary.LittleEndian.Uint64(h)
}

// At returns the version of the chunk with an offset of the file, or 0 if it has none.
func (h History) At(off uint64) uint64 {
	if entryAt(off, 8)+8 > len(h) {
		return 0
	}
	return binary.LittleEndian.Uint64(h[entryAt(off, 8):])
}

// With sets the version of the chunk with an offset of the file. It may change h.
func (h History) With(off, version uint64) History {
	at := entryAt(off, 8)
	h = append(h, make([]byte, max(at+8-len(h), 0))...)
	binary.LittleEndian.PutUint64(h[at:], version)
	return h
}

// EachOfSummary calls fn, until that returns false, with what archive software sees in the place of
// the xattrs of the checksums. The first table has the data version in which the archiver has first
// read the file, unless that is 0. If the file has changed since, a record without runs says that
// the checksums still count.
func EachOfSummary(firstCopied, version uint64, fn func(name string, val []byte) bool) bool {
	if firstCopied == 0 {
		return true
	}
	changes := AppendChanges(nil, firstCopied)
	changes.Reach(version)
	return fn(FirstSums, AppendSums(nil, firstCopied)) && (firstCopied == version || fn(ChangesName, changes))
}

// IsSummarized reports whether [FirstCopied] needs an xattr.
func IsSummarized(name string) bool {
	return name == HeadName || name == FirstSums || name == ChangesName
}

// FirstCopied returns the argument of [EachOfSummary] for a stored inode and its xattrs.
func FirstCopied(in *Inode, xattr func(name string) []byte) uint64 {
	stamp := StampOf(in)
	head, changes := Changes(xattr(HeadName)), Changes(xattr(ChangesName))
	switch {
	case stamp.Has(StampHasHead) && head.Reaches(0):
		return head.Reached()
	case stamp.Has(StampHasHead):
		return 0
	case stamp.Has(StampIsCopied), stamp == 0 && Sums(xattr(FirstSums)).Base() == in.DataVersion:
		return in.DataVersion
	case stamp == 0 && changes.Reaches(in.DataVersion):
		return changes.Base()
	}
	return 0
}

// Gap is the bytes [Off, End) of a file, which lack checksums. See [OpGaps].
type Gap struct{ Off, End uint64 }

// MaxGaps is how many gaps one call returns at most.
const MaxGaps = 256

// BadChunk is a chunk that had wrong bytes, or that the device could not read.
type BadChunk struct {
	Ino          Ino    `json:"ino"`
	Offset       uint64 `json:"offset"`        // bytes into the file
	DeviceOffset uint64 `json:"device_offset"` // bytes into the data device, of the chunk's first block
}

// MaxBadChunks is how many bad chunks a mount remembers.
const MaxBadChunks = 256
