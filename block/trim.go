// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// Trim discards n bytes at off, both multiples of 4096: a thin device takes their space back, and a
// plain file gets a hole. Their contents are undefined afterwards. It returns when the device has
// completed the request. The error matches syscall.EOPNOTSUPP if the device cannot discard.
func (f *File) Trim(off, n int64) error {
	err := errAlign
	switch {
	case n <= 0 || off%format.SmallSize != 0 || n%format.SmallSize != 0:
	case off < 0 || off+n < 0 || !Reaches(f, off+n):
		err = errRange
	default:
		err = f.trim(off, n)
	}
	if err == nil {
		return nil
	}
	if !errors.Is(err, unix.EOPNOTSUPP) {
		err = deviceError(err, false)
	}
	return fmt.Errorf("block: discard %s offset %d length %d: %w", f.path, off, n, err)
}

func (f *File) trim(off, n int64) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.closed {
		return os.ErrClosed
	}
	var st unix.Stat_t
	if err := unix.Fstat(f.fd, &st); err != nil {
		return err
	}
	for {
		var err error
		if st.Mode&unix.S_IFMT == unix.S_IFBLK {
			err = discardRange(f.fd, off, n)
		} else {
			err = unix.Fallocate(f.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
		}
		if err != unix.EINTR {
			return err
		}
	}
}
