// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"syscall"

	"scoutfs/format"
)

// projectUsage stores the bytes and the inodes of the project a.Version, and its total bytes if
// the buffer has room for them.
func (r *request) projectUsage(a *format.InodeArgs) error {
	if a.Length < format.ProjectHeadSize {
		return syscall.EINVAL
	}
	usage := r.f.vol.ProjectUsage
	if a.Flags&format.UsageAsIs != 0 {
		usage = r.f.vol.ProjectUsageAsIs
	}
	use, err := usage(&r.caller, a.Version)
	if err != nil {
		return err
	}
	le := binary.LittleEndian
	b := le.AppendUint64(le.AppendUint64(nil, use.Bytes), use.Inodes)
	if a.Length >= format.ProjectHeadSize+8 {
		b = le.AppendUint64(b, use.Total)
	}
	return r.mem.write(a.Ptr, b)
}

// countProject counts as many entries of a directory as the buffer has room for inode numbers.
func (r *request) countProject(a *format.InodeArgs) (int, error) {
	if a.Length < format.ProjectHeadSize+8 {
		return 0, syscall.EINVAL
	}
	room := int(min((a.Length-format.ProjectHeadSize)/8, format.MaxProjectEntries))
	dirs, next, changed, err := r.f.vol.CountProject(&r.caller, a.Ino, a.Version, a.Offset, room)
	if err != nil {
		return 0, err
	}
	le := binary.LittleEndian
	b := le.AppendUint64(le.AppendUint64(nil, next), uint64(changed))
	for _, ino := range dirs {
		b = le.AppendUint64(b, uint64(ino))
	}
	return len(dirs), r.mem.write(a.Ptr, b)
}
