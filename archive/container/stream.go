// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/cespare/xxhash/v2"
)

var zeros [64 << 10]byte

// ReaderFunc makes a function an [io.Reader].
type ReaderFunc func([]byte) (int, error)

// Read implements [io.Reader].
func (f ReaderFunc) Read(b []byte) (int, error) { return f(b) }

// WriterFunc makes a function an [io.WriterAt].
type WriterFunc func(b []byte, off int64) error

// WriteAt implements [io.WriterAt].
func (f WriterFunc) WriteAt(b []byte, off int64) (int, error) {
	if err := f(b, off); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Buffer has room for the contents of a file. It drops what lies beyond its end.
type Buffer []byte

// WriteAt implements [io.WriterAt].
func (to Buffer) WriteAt(b []byte, off int64) (int, error) {
	copy(to[off:], b)
	return len(b), nil
}

// Discard drops the contents of a file.
var Discard io.WriterAt = WriterFunc(func([]byte, int64) error { return nil })

// Tee passes the contents of a file on to each writer.
func Tee(list ...io.WriterAt) io.WriterAt {
	return WriterFunc(func(b []byte, off int64) error {
		for _, w := range list {
			if _, err := w.WriteAt(b, off); err != nil {
				return err
			}
		}
		return nil
	})
}

// Stream writes the bytes in the ranges of a map one after the other.
type Stream struct {
	w    io.Writer
	rest Map
	pos  int64
}

// NewStream returns a stream for a map that covers all data of the file.
func NewStream(w io.Writer, m Map) *Stream { return &Stream{w: w, rest: m} }

// WriteAt implements [io.WriterAt].
func (s *Stream) WriteAt(b []byte, off int64) (int, error) {
	if err := s.Fill(off); err != nil {
		return 0, err
	}
	s.pos = off + int64(len(b))
	return s.w.Write(b)
}

// Fill writes zeros for what the map has before an offset, and no call has covered.
func (s *Stream) Fill(off int64) error {
	for ; len(s.rest) > 0 && s.rest[0].Off < off; s.rest = s.rest[1:] {
		r := s.rest[0]
		for s.pos = max(s.pos, r.Off); s.pos < min(r.End, off); {
			n, err := s.w.Write(zeros[:min(min(r.End, off)-s.pos, int64(len(zeros)))])
			if s.pos += int64(n); err != nil {
				return err
			}
		}
		if r.End > off {
			break
		}
	}
	return nil
}

// Hasher computes a checksum of the contents of a file.
type Hasher struct {
	digest *xxhash.Digest
	size   int64
	plain  *Stream // nil for the checksum of blocks
}

// NewPlainHasher returns the XXH64 of all bytes. Its time grows with the holes too.
func NewPlainHasher(size int64) *Hasher {
	d := xxhash.New()
	return &Hasher{digest: d, size: size, plain: NewStream(d, Whole(size))}
}

// NewBlockHasher returns the XXH64 of the offset and the bytes of each block that is not all zeros,
// and then of the size. The numbers have 8 bytes, the lowest first. The result is the same whether
// zeros are written or left out.
func NewBlockHasher(size int64) *Hasher { return &Hasher{digest: xxhash.New(), size: size} }

// WriteAt implements [io.WriterAt].
func (s *Hasher) WriteAt(b []byte, off int64) (int, error) {
	if s.plain != nil {
		return s.plain.WriteAt(b, off)
	}
	for i := 0; i < len(b); i += BlockSize {
		if block := b[i:min(i+BlockSize, len(b))]; !bytes.Equal(block, zeros[:len(block)]) {
			s.addNumber(off + int64(i))
			_, _ = s.digest.Write(block) // it cannot fail
		}
	}
	return len(b), nil
}

func (s *Hasher) addNumber(n int64) {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], uint64(n))
	_, _ = s.digest.Write(b[:])
}

// Finish returns the checksum. It may be called once.
func (s *Hasher) Finish() uint64 {
	if s.plain != nil {
		_ = s.plain.Fill(s.size)
	} else {
		s.addNumber(s.size)
	}
	return s.digest.Sum64()
}
