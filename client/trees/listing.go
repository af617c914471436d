// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"io"
	"io/fs"
	"os"
	"slices"
)

// listing reads the names of an open directory.
type listing struct {
	fd    int
	file  *os.File
	names []fs.DirEntry // those that were read ahead
	err   error         // io.EOF after the last name
}

// newListing takes over a descriptor.
func newListing(fd int) *listing {
	return &listing{fd: fd, file: os.NewFile(uintptr(fd), procPath(fd))}
}

// read reads up to n more names.
func (l *listing) read(n int) {
	l.names, l.err = l.file.ReadDir(n)
	if l.err == nil && len(l.names) < n {
		l.err = io.EOF
	}
}

// each passes on the remaining names, until fn returns false.
func (l *listing) each(fn func(fs.DirEntry) bool) error {
	for {
		names := l.names
		l.names = nil
		if slices.ContainsFunc(names, func(d fs.DirEntry) bool { return !fn(d) }) {
			return nil
		}
		if l.err != nil {
			return except(l.err, io.EOF)
		}
		l.read(100_000)
	}
}

func (l *listing) close() { l.file.Close() }
