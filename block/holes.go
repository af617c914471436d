// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// IsSparse reports whether the device is a plain file with holes.
func (f *File) IsSparse() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var st unix.Stat_t
	if f.closed || unix.Fstat(f.fd, &st) != nil {
		return false
	}
	return st.Mode&unix.S_IFMT == unix.S_IFREG && st.Blocks*512 < st.Size
}

// NextData returns the first range of a plain file from off on that is no hole. The range is empty
// if there is none.
func (f *File) NextData(off int64) (start, end int64, err error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.closed {
		return 0, 0, os.ErrClosed
	}
	start, err = unix.Seek(f.fd, off, unix.SEEK_DATA)
	if err == nil {
		end, err = unix.Seek(f.fd, start, unix.SEEK_HOLE)
	}
	if err == unix.ENXIO {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, fmt.Errorf("block: find the holes of %s: %w", f.path, err)
	}
	return start, end, nil
}
