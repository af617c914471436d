// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// HandOver waits for running operations and blocks all later ones for good. It returns the
// descriptor, which keeps the file's locks, for [Adopt] after an exec.
func (f *File) HandOver() (fd int) {
	f.mu.Lock()
	return f.fd
}

// Adopt is [Open] with the descriptor that [File.HandOver] has returned. It stays open after an
// error. o.Log is required.
func Adopt(fd int, path string, o OpenOptions) (*File, error) {
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	if err != nil {
		return nil, fmt.Errorf("block: descriptor %d of %s: %w", fd, path, err)
	}
	return newFile(fd, path, flags&directIO != 0, o)
}

// ClaimState is a [Claim] across an exec.
type ClaimState struct {
	Path string
	Dev  uint64
	FD   int // -1 without the claim
}

// HandOver returns the state of the claim, which must not be used any more.
func (c *Claim) HandOver() ClaimState {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return ClaimState{c.path, c.dev, c.fd}
}

// AdoptClaim continues a claim after an exec.
func AdoptClaim(s ClaimState) *Claim { return &Claim{path: s.Path, dev: s.Dev, fd: s.FD} }
