// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"syscall"

	"scoutfs/format"
)

// recreate makes a whole inode, and stores its number at the start of the buffer.
func (r *request) recreate(a *format.InodeArgs) error {
	if a.Length > format.MaxRecreate {
		return syscall.EINVAL
	}
	b := make([]byte, a.Length)
	if err := r.mem.read(a.Ptr, b); err != nil {
		return err
	}
	w, ok := format.ParseWholeInode(a, b)
	if !ok {
		return syscall.EINVAL
	}
	ino, err := r.f.vol.RecreateWhole(&r.caller, w)
	if err != nil {
		return err
	}
	return r.mem.write(a.Ptr, binary.LittleEndian.AppendUint64(b[:0], uint64(ino)))
}
