// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"

	"scoutfs/format"
	"scoutfs/internal/disk/formatext"
)

// WholeInode is what [Mount.Recreate] makes.
type WholeInode = formatext.WholeInode

// DataSeqHere stands for the data_seq of the new inode in the value of a stamped xattr.
const DataSeqHere = formatext.DataSeqHere

// Recreate makes a file or a directory with its attributes and xattrs in one step. EEXIST if the
// name is taken. An older daemon fails with ENOTTY or EINVAL.
func (m *Mount) Recreate(w *WholeInode) (format.Ino, error) {
	a, buf := w.Encode()
	if _, err := m.inodeCall(&a, buf); err != nil {
		return 0, err
	}
	return format.Ino(binary.LittleEndian.Uint64(buf)), nil
}
