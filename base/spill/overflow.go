// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package spill

import "io"

// OrMemory makes a new space keep in memory what it cannot write to its files. It is for work that
// a full disk must not stop.
func (s *Space) OrMemory() *Space {
	create := s.options.Create
	s.options.Create = func(dir string) (File, error) {
		f := new(overflow)
		if file, err := create(dir); err == nil {
			f.file = file
		}
		return f, nil
	}
	return s
}

// overflow is a file whose bytes are in memory from its first failed write on.
type overflow struct {
	file    File // may be nil
	written int64
	rest    []byte
}

func (f *overflow) Write(b []byte) (int, error) {
	n := 0
	if f.file != nil && len(f.rest) == 0 {
		n, _ = f.file.Write(b)
		f.written += int64(n)
	}
	f.rest = append(f.rest, b[n:]...)
	return len(b), nil
}

func (f *overflow) ReadAt(b []byte, off int64) (n int, err error) {
	if off+int64(len(b)) > f.written+int64(len(f.rest)) {
		return 0, io.EOF
	}
	if off < f.written {
		if n, err = f.file.ReadAt(b[:min(int64(len(b)), f.written-off)], off); err != nil {
			return n, err
		}
	}
	return n + copy(b[n:], f.rest[max(off-f.written, 0):]), nil
}

func (f *overflow) Close() error {
	f.rest = nil
	if f.file == nil {
		return nil
	}
	return f.file.Close()
}
