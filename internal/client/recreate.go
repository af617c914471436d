// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"
	"errors"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// WholeInode is what [Mount.Recreate] makes.
type WholeInode = format.WholeInode

// DataSeqHere stands for the data_seq of the new inode in the value of a stamped xattr.
const DataSeqHere = format.DataSeqHere

// Recreate makes a file or a directory with its attributes and xattrs in one step. EEXIST if the
// name is taken. An older daemon fails with ENOTTY or EINVAL.
func (m *Mount) Recreate(w *WholeInode) (format.Ino, error) {
	a, buf := w.Encode()
	if _, err := m.inodeCall(&a, buf); err != nil {
		return 0, err
	}
	return format.Ino(binary.LittleEndian.Uint64(buf)), nil
}

// IsOpenForWriting reports whether a program of this mount can write to a regular file through a
// descriptor or a mapping. The kernel then refuses a lease.
func (m *Mount) IsOpenForWriting(ino format.Ino) (bool, error) {
	err := m.withFile(ino, unix.O_RDONLY|unix.O_NONBLOCK, func(f File) error {
		_, err := unix.FcntlInt(uintptr(f.Fd), unix.F_SETLEASE, unix.F_RDLCK)
		return err
	})
	if errors.Is(err, unix.EAGAIN) {
		return true, nil
	}
	return false, err
}
