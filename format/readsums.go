// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"encoding/binary"
	"hash/crc32"
	"strconv"
)

// Read checksums let a mount check the online data of an archived file. They are kept in tables,
// which are hidden xattrs. See doc/reference/semantics.md#read-checksums.
const (
	ChunkSize   = 128 << 10 // the bytes of a file that one checksum covers
	TableChunks = 200       // the checksums of one table, which then fits into one item

	// SumsPrefix and a number are the name of a table. The prefix is stored data. It was chosen so
	// that agents up to release 0.5 take it for a faulty record of a copy, and ignore it.
	SumsPrefix = "scoutfs.hide.archive.copy.crc."
	// FirstSums is the table that a file has if it has any. Its removal removes all of them.
	FirstSums = SumsPrefix + "0"

	sumsHead = 8
)

// AppendSumsName appends the name of the table that has the chunk with an offset of the file.
func AppendSumsName(b []byte, off uint64) []byte {
	return strconv.AppendUint(append(b, SumsPrefix...), off/ChunkSize/TableChunks, 10)
}

// IsLaterSums reports whether an xattr is a table other than the first, of which a file can have
// millions, or one of [WatchNames].
func IsLaterSums[S string | []byte](name S) bool {
	hasPrefix := len(name) > len(SumsPrefix) && string(name[:len(SumsPrefix)]) == SumsPrefix
	return hasPrefix && string(name) != FirstSums && string(name) != ChangesName && string(name) != AppendsName
}

// ChunkSum adds the next bytes of a chunk to its checksum, which begins as 0.
func ChunkSum(sum uint32, b []byte) uint32 { return crc32.Update(sum, castagnoli, b) }

// Sums is the value of a table: a data version, and then the CRC-32C of each chunk. A 0 stands for
// a chunk without a checksum, so a CRC of 0 is stored as 1.
type Sums []byte

// NewSums returns a table without checksums.
func NewSums(version uint64) Sums { return binary.LittleEndian.AppendUint64(nil, version) }

// Version returns the data version that the table describes, or 0 if the table is malformed.
func (t Sums) Version() uint64 {
	if len(t) < sumsHead || len(t) > sumsHead+4*TableChunks || len(t)%4 != 0 {
		return 0
	}
	return binary.LittleEndian.Uint64(t)
}

func sumAt(off uint64) int { return sumsHead + 4*int(off/ChunkSize%TableChunks) }

// At returns the stored checksum of the chunk with an offset of the file.
func (t Sums) At(off uint64) uint32 {
	if sumAt(off)+4 > len(t) {
		return 0
	}
	return binary.LittleEndian.Uint32(t[sumAt(off):])
}

// With sets the checksum of the chunk with an offset of the file. It may change t.
func (t Sums) With(off uint64, sum uint32) Sums {
	t = append(t, make([]byte, max(sumAt(off)+4-len(t), 0))...)
	binary.LittleEndian.PutUint32(t[sumAt(off):], max(sum, 1))
	return t
}

// BadChunk is a chunk that had wrong bytes, or that the device could not read.
type BadChunk struct {
	Ino          Ino    `json:"ino"`
	Offset       uint64 `json:"offset"`        // bytes into the file
	DeviceOffset uint64 `json:"device_offset"` // bytes into the data device, of the chunk's first block
}

// MaxBadChunks is how many bad chunks a mount remembers.
const MaxBadChunks = 256
