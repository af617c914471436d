// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sort"

	"github.com/cespare/xxhash/v2"
)

// This file has the table of checksums with which any part of a large copy can be verified
// without the rest. A piece is a fixed number of the data bytes of a tar member, so holes take no
// room in it. See doc/design/archive.md#pieces.

const (
	// DefaultPieceSize is the size of the pieces of new copies, in bytes.
	DefaultPieceSize = 4 << 20
	maxSize          = 64 << 20 // a reader keeps a piece in memory

	numberSize = 8
	headerSize = 3 * numberSize // the size of a piece, and the size and checksum of the map
)

// ErrBadPieces says that a table does not describe its copy.
var ErrBadPieces = errors.New("the checksums of the pieces of a copy are damaged")

// PiecesSize returns the size of the table for some bytes of data.
func PiecesSize(pieceSize, data int64) int64 {
	return headerSize + numberSize*((data-1)/pieceSize+1)
}

// PiecesBuilder makes a table from the data of a member.
type PiecesBuilder struct {
	table        []byte
	digest       *xxhash.Digest
	size, filled int64
}

// NewPiecesBuilder starts the table of a member. encodedMap is what precedes the data of a sparse
// one.
func NewPiecesBuilder(pieceSize int64, encodedMap []byte) *PiecesBuilder {
	b := &PiecesBuilder{digest: xxhash.New(), size: pieceSize}
	for _, n := range []uint64{uint64(pieceSize), uint64(len(encodedMap)), xxhash.Sum64(encodedMap)} {
		b.table = binary.LittleEndian.AppendUint64(b.table, n)
	}
	return b
}

// Write implements [io.Writer].
func (b *PiecesBuilder) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n, _ := b.digest.Write(rest[:min(int64(len(rest)), b.size-b.filled)]) // it cannot fail
		if rest, b.filled = rest[n:], b.filled+int64(n); b.filled == b.size {
			b.endPiece()
		}
	}
	return len(p), nil
}

func (b *PiecesBuilder) endPiece() {
	b.table, b.filled = binary.LittleEndian.AppendUint64(b.table, b.digest.Sum64()), 0
	b.digest.Reset()
}

// Finish returns the table.
func (b *PiecesBuilder) Finish() []byte {
	if b.filled > 0 {
		b.endPiece()
	}
	return b.table
}

// Pieces says where the pieces of a copy are, in the member and in the file.
type Pieces struct {
	pieceSize, mapSize, fileSize int64

	sums   []byte
	ranges Map
	starts []int64 // the offset of each range in the data, and then the end of the data
}

// DecodePieces reads the table of a file with a size. It calls readMap for the first n bytes of the
// member if that is sparse. The caller must have compared the checksum of the table.
func DecodePieces(b []byte, fileSize int64, readMap func(n int64) ([]byte, error)) (*Pieces, error) {
	if len(b) <= headerSize {
		return nil, ErrBadPieces
	}
	number := func(i int) uint64 { return binary.LittleEndian.Uint64(b[i*numberSize:]) }
	if number(0) == 0 || number(0) > maxSize || number(0)%BlockSize != 0 || number(1) > maxSize {
		return nil, ErrBadPieces
	}
	t := &Pieces{pieceSize: int64(number(0)), mapSize: int64(number(1)), fileSize: fileSize, sums: b[headerSize:],
		ranges: Whole(fileSize), starts: []int64{0}}
	if t.mapSize > 0 {
		text, err := readMap(t.mapSize)
		if err != nil {
			return nil, err
		}
		if xxhash.Sum64(text) != number(2) {
			return nil, ErrBadPieces
		}
		if t.ranges, err = DecodeMap(bytes.NewReader(text), fileSize); err != nil {
			return nil, ErrBadPieces
		}
	}
	for i, r := range t.ranges {
		t.starts = append(t.starts, t.starts[i]+r.End-r.Off)
	}
	if t.dataSize() <= 0 || PiecesSize(t.pieceSize, t.dataSize()) != int64(len(b)) {
		return nil, ErrBadPieces
	}
	return t, nil
}

func (t *Pieces) dataSize() int64 { return t.starts[len(t.ranges)] }

// Ranges returns all ranges of the file that have data.
func (t *Pieces) Ranges() Map { return t.ranges }

// Len returns the number of pieces.
func (t *Pieces) Len() int { return len(t.sums) / numberSize }

// Stored returns the bytes of the member that have piece i.
func (t *Pieces) Stored(i int) Range {
	off := int64(i) * t.pieceSize
	return Range{Off: t.mapSize + off, End: t.mapSize + off + min(t.pieceSize, t.dataSize()-off)}
}

// Matches reports whether b is piece i.
func (t *Pieces) Matches(i int, b []byte) bool {
	return xxhash.Sum64(b) == binary.LittleEndian.Uint64(t.sums[i*numberSize:])
}

// rangeAt returns the index of the range that has a byte of the data.
func (t *Pieces) rangeAt(pos int64) int {
	return sort.Search(len(t.ranges), func(i int) bool { return t.starts[i+1] > pos })
}

// Data returns the ranges of the file that piece i has, in the order of its bytes.
func (t *Pieces) Data(i int) (m Map) {
	stored := t.Stored(i)
	pos, end := stored.Off-t.mapSize, stored.End-t.mapSize
	for r := t.rangeAt(pos); pos < end; r++ {
		off, n := t.ranges[r].Off+pos-t.starts[r], min(end, t.starts[r+1])-pos
		m, pos = append(m, Range{Off: off, End: off + n}), pos+n
	}
	return m
}

// Span returns the data of piece i with the holes that follow it. The spans cover the file.
func (t *Pieces) Span(i int) Range { return Range{Off: t.start(i), End: t.start(i + 1)} }

func (t *Pieces) start(i int) int64 {
	switch i {
	case 0:
		return 0
	case t.Len():
		return t.fileSize
	}
	pos := int64(i) * t.pieceSize
	r := t.rangeAt(pos)
	return t.ranges[r].Off + pos - t.starts[r]
}

// At returns the piece whose span has an offset of the file, and Len if there is none.
func (t *Pieces) At(off int64) int {
	return sort.Search(t.Len(), func(i int) bool { return t.start(i+1) > off })
}
