// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"sort"
	"strconv"

	"scoutfs/base/pax"
)

// This file describes files with holes: the map of their data, its form in a tar member, and
// checksums that do not depend on where the holes are.
//
// The contents of a file travel as calls of [io.WriterAt] with ascending offsets. Each call starts
// at a multiple of [BlockSize], and what no call covers is zeros.

const (
	// BlockSize is the unit of holes.
	BlockSize = 4096
	// MaxRanges bounds the memory of a map.
	MaxRanges = 1 << 20

	tarBlock = 512
)

// Range is the bytes from Off up to, and without, End.
type Range struct{ Off, End int64 }

// Map lists the ranges of a file that have data, in ascending order.
type Map []Range

// Whole returns the map of a file without holes.
func Whole(size int64) Map { return Map{{0, size}} }

// Bytes returns the length of all ranges.
func (m Map) Bytes() (n int64) {
	for _, r := range m {
		n += r.End - r.Off
	}
	return n
}

// Add appends a range. It joins the last one if at most gap bytes lie between them.
func (m Map) Add(r Range, gap int64) Map {
	if n := len(m); n > 0 && r.Off-m[n-1].End <= gap {
		m[n-1].End = max(m[n-1].End, r.End)
		return m
	}
	return append(m, r)
}

// Split returns the parts of m that lie inside and outside of the ranges of other.
func (m Map) Split(other Map) (inside, outside Map) {
	for _, r := range m {
		for r.Off < r.End {
			for len(other) > 0 && other[0].End <= r.Off {
				other = other[1:]
			}
			end := r.End
			if len(other) > 0 && other[0].Off <= r.Off {
				end = min(end, other[0].End)
				inside = append(inside, Range{r.Off, end})
			} else {
				if len(other) > 0 {
					end = min(end, other[0].Off)
				}
				outside = append(outside, Range{r.Off, end})
			}
			r.Off = end
		}
	}
	return inside, outside
}

// Within returns the parts of m that lie in a range.
func (m Map) Within(r Range) Map {
	first := sort.Search(len(m), func(i int) bool { return m[i].End > r.Off })
	inside, _ := Map{r}.Split(m[first:])
	return inside
}

// Scatter writes b, which has the bytes of all ranges one after the other.
func (m Map) Scatter(w io.WriterAt, b []byte) error {
	for _, r := range m {
		if _, err := w.WriteAt(b[:r.End-r.Off], r.Off); err != nil {
			return err
		}
		b = b[r.End-r.Off:]
	}
	return nil
}

// Cut returns the ranges in parts of at most size bytes.
func (m Map) Cut(size int64) iter.Seq[Range] {
	return func(yield func(Range) bool) {
		for _, r := range m {
			for r.Off < r.End {
				end := r.Off + min(r.End-r.Off, size)
				if !yield(Range{r.Off, end}) {
					return
				}
				r.Off = end
			}
		}
	}
}

// Encode returns the map of a file as it precedes the data in GNU tar's sparse format 1.0.
func (m Map) Encode(size int64) []byte {
	if len(m) == 0 || m[len(m)-1].End < size { // tar gives the file its length by an empty range
		m = append(m[:len(m):len(m)], Range{size, size})
	}
	return pax.SparseMap(len(m), func(i int) (int64, int64) { return m[i].Off, m[i].End })
}

// ErrBadMap says that bytes are not a map that Encode has written for a file of the size.
var ErrBadMap = errors.New("the map of a sparse file is damaged")

// DecodeMap reads a map and nothing more.
func DecodeMap(r io.Reader, size int64) (Map, error) {
	var text []byte
	next := func() (int64, error) {
		for !bytes.Contains(text, []byte{'\n'}) {
			if len(text) > 20 {
				return 0, ErrBadMap
			}
			block := make([]byte, tarBlock)
			if _, err := io.ReadFull(r, block); err != nil {
				return 0, err
			}
			text = append(text, block...)
		}
		line, rest, _ := bytes.Cut(text, []byte{'\n'})
		n, err := strconv.ParseUint(string(line), 10, 63)
		if text = rest; err != nil {
			return 0, ErrBadMap
		}
		return int64(n), nil
	}
	count, err := next()
	if err != nil {
		return nil, err
	}
	if count > MaxRanges+1 {
		return nil, ErrBadMap
	}
	m, end := Map{}, int64(0)
	for range count {
		off, err := next()
		if err != nil {
			return nil, err
		}
		n, err := next()
		if err != nil {
			return nil, err
		}
		if off < end || off > size || n > size-off ||
			n > 0 && (off%BlockSize != 0 || n%BlockSize != 0 && off+n != size) {
			return nil, ErrBadMap
		}
		if end = off + n; n > 0 {
			m = append(m, Range{off, end})
		}
	}
	if end != size {
		return nil, ErrBadMap
	}
	return m, nil
}
