// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"io"
	"math"
	"os"

	"golang.org/x/sys/unix"

	"scoutfs/base/pax"
)

const (
	streamBuffer = 256 << 10
	atomicWrite  = 4096 // the bytes that a pipe takes wholly or not at all
)

// streamWriter buffers a tar stream, and ends each write inside a member. GNU tar and others accept
// a stream that stops between two members, so they would take that of a killed command for whole.
//
// A stream may stop anywhere in the contents of a member, or after the first block of its extended
// header. The writer keeps its first error, and then writes nothing more.
type streamWriter struct {
	w        io.Writer
	maxWrite int // the size of a write that has more than contents
	buf      []byte
	stops    []int // the places in buf at which the stream may stop
	err      error
}

func newStreamWriter(w io.Writer) *streamWriter {
	s := &streamWriter{w: w, maxWrite: math.MaxInt}
	if f, ok := w.(*os.File); ok {
		if a, _ := stat(int(f.Fd())); a.kind() == unix.S_IFIFO { // a kill can find it waiting in a write
			s.maxWrite = atomicWrite
		}
	}
	return s
}

// Write adds bytes inside which the stream must not stop.
func (s *streamWriter) Write(b []byte) (int, error) {
	s.buf = append(s.buf, b...)
	return len(b), nil
}

// header calls write to add the headers of a member, of which the first is an extended one.
func (s *streamWriter) header(write func(io.Writer) error) error {
	start := len(s.buf)
	if err := write(s); err != nil {
		s.buf = s.buf[:start]
		return err
	}
	s.stops = append(s.stops, start+pax.BlockSize)
	s.flushIfFull()
	return nil
}

// contents adds a part of a member's contents. isLast says that only padding follows.
func (s *streamWriter) contents(b []byte, isLast bool) {
	if len(b) == 0 {
		return
	}
	n := len(b)
	if isLast {
		n = (n - 1) &^ (pax.BlockSize - 1)
	}
	s.stops = append(s.stops, len(s.buf))
	if n >= streamBuffer {
		s.flush()
		s.write(b[:n])
		b = b[n:]
	} else {
		s.stops = append(s.stops, len(s.buf)+n)
	}
	s.buf = append(s.buf, b...)
	s.flushIfFull()
}

func (s *streamWriter) flushIfFull() {
	if len(s.buf) >= streamBuffer {
		s.flush()
	}
}

// flush writes the buffer up to its last stop.
func (s *streamWriter) flush() {
	start := 0
	for i, stop := range s.stops {
		if i == len(s.stops)-1 || s.stops[i+1]-start > s.maxWrite {
			s.write(s.buf[start:stop])
			start = stop
		}
	}
	s.buf = s.buf[:copy(s.buf, s.buf[start:])]
	s.stops = s.stops[:0]
}

func (s *streamWriter) write(b []byte) {
	if s.err == nil && len(b) > 0 {
		_, s.err = s.w.Write(b)
	}
}

// finish writes the rest of the stream and its end mark.
func (s *streamWriter) finish() error {
	s.flush()
	s.write(append(s.buf, zeros[:2*pax.BlockSize]...))
	return s.err
}
