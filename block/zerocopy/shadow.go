// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package zerocopy

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Shadow is a mapped part of a file in memory. A ring can copy lent pages only to and from a file.
type Shadow struct {
	Buf []byte
	fd  int
	off int64
}

// NewShadow maps a new file of n bytes. Only the parts that are used take memory.
func NewShadow(n int) (s Shadow, err error) {
	if s.fd, err = unix.MemfdCreate("scoutfs-shadow", unix.MFD_CLOEXEC); err != nil {
		return s, fmt.Errorf("make a file in memory: %w", err)
	}
	if err = unix.Ftruncate(s.fd, int64(n)); err == nil {
		s.Buf, err = unix.Mmap(s.fd, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_NORESERVE)
	}
	if err != nil {
		unix.Close(s.fd)
		return s, fmt.Errorf("map a file in memory: %w", err)
	}
	_ = unix.Madvise(s.Buf, unix.MADV_DONTDUMP) // a core dump would fill the file
	_ = unix.SetNonblock(s.fd, true)            // otherwise a ring passes each read to another thread
	return s, nil
}

// Part returns n bytes of s.
func (s Shadow) Part(off, n int) Shadow { return Shadow{s.Buf[off:][:n:n], s.fd, s.off + int64(off)} }

// Discard gives the memory of s back. It stays usable.
func (s Shadow) Discard() { _ = unix.Madvise(s.Buf, unix.MADV_REMOVE) }

// Close frees a result of NewShadow with all its parts.
func (s Shadow) Close() {
	_ = unix.Munmap(s.Buf) // cannot fail for a whole mapping
	unix.Close(s.fd)
}
