// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package source

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"strconv"
	"strings"

	"scoutfs/archive/container"
)

// TarBlock is the unit of a tar file, in bytes.
const TarBlock = 512

// maxHeaders bounds the bytes before the data of a member.
const maxHeaders = 8 << 20

// TarHeaders is all that precedes the data of one member of a tar file.
type TarHeaders struct {
	*tar.Header
	Length int64         // the bytes of the headers
	Stored int64         // bytes of data that follow them
	Ranges container.Map // where these belong in the file; nil unless the member is sparse
}

// ReadTarHeaders reads up to the data of the next member.
func ReadTarHeaders(r io.Reader) (*TarHeaders, error) {
	var raw bytes.Buffer
	h, err := tar.NewReader(io.TeeReader(io.LimitReader(r, maxHeaders), &raw)).Next()
	if err != nil && err != tar.ErrInsecurePath {
		return nil, err
	}
	m := &TarHeaders{Header: h, Length: int64(raw.Len()), Stored: h.Size}
	switch h.Typeflag {
	case tar.TypeLink, tar.TypeSymlink, tar.TypeChar, tar.TypeBlock, tar.TypeDir, tar.TypeFifo, tar.TypeXGlobalHeader:
		m.Stored = 0
		return m, nil
	}
	return m, m.findRanges(raw.Bytes())
}

// findRanges takes the map from the raw headers, since package tar does not show it.
func (m *TarHeaders) findRanges(raw []byte) error {
	const sizeAt, sizeEnd, typeAt, oldMapAt, oldMapEnd = 124, 136, 156, 386, 482 // offsets in a header
	for len(raw) >= TarBlock && strings.IndexByte("xLK", raw[typeAt]) >= 0 {     // these precede the main header
		raw = raw[min(TarBlock+(tarNumber(raw[sizeAt:sizeEnd])+TarBlock-1)&^(TarBlock-1), int64(len(raw))):]
	}
	if len(raw) < TarBlock {
		return tar.ErrHeader
	}
	stored, rest := tarNumber(raw[sizeAt:sizeEnd]), raw[TarBlock:]
	if size := m.PAXRecords["size"]; size != "" {
		stored = decimals(size, " ")[0]
	}
	var numbers []int64
	switch {
	case m.Typeflag == tar.TypeGNUSparse:
		numbers = oldMap(raw[oldMapAt:oldMapEnd])
		for block := range slices.Chunk(rest, TarBlock) {
			numbers = append(numbers, oldMap(block)...)
		}
	case len(rest) > 0: // format 1.0
		numbers = decimals(string(rest), "\n")
		numbers = numbers[1:min(1+2*max(numbers[0], 0), int64(len(numbers)))]
		stored -= int64(len(rest))
	case m.PAXRecords["GNU.sparse.map"] != "":
		numbers = decimals(m.PAXRecords["GNU.sparse.map"], ",")
	case stored == m.Size:
		return nil
	}
	m.Ranges = container.Map{}
	for end := int64(0); len(numbers) >= 2; numbers = numbers[2:] {
		off, n := numbers[0], numbers[1]
		if off < end || n < 0 || n > m.Size-off {
			return tar.ErrHeader
		}
		end = off + n
		if n > 0 {
			m.Ranges = append(m.Ranges, container.Range{Off: off, End: end})
		}
	}
	m.Stored = stored
	if m.Ranges.Bytes() != stored {
		return tar.ErrHeader
	}
	return nil
}

func oldMap(b []byte) (numbers []int64) {
	for ; len(b) >= 24 && b[0] != 0; b = b[24:] {
		numbers = append(numbers, tarNumber(b[:12]), tarNumber(b[12:24]))
	}
	return numbers
}

// tarNumber decodes a field of 12 bytes that package tar has accepted.
func tarNumber(b []byte) int64 {
	if b[0]&0x80 != 0 {
		return int64(binary.BigEndian.Uint64(b[4:]))
	}
	n, _ := strconv.ParseInt(strings.Trim(string(b), " \x00"), 8, 64)
	return n
}

// decimals gives -1 for what is no number.
func decimals(text, separator string) (numbers []int64) {
	for field := range strings.SplitSeq(text, separator) {
		n, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			n = -1
		}
		numbers = append(numbers, n)
	}
	return numbers
}
