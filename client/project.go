// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// ProjectTotal is the first part of the names of the totals and rules of projects.
const ProjectTotal = format.ProjectTotal

// ProjectUsage returns what counts for a project. Of other mounts it includes only what they have
// committed, which after [Mount.Search] is all that was durable. ENOTTY if the daemon does not
// count projects. If it does not count offline bytes, Total is [format.NoProjectLimit].
func (m *Mount) ProjectUsage(id uint64) (format.ProjectUse, error) {
	le := binary.LittleEndian
	buf := le.AppendUint64(make([]byte, format.ProjectHeadSize), format.NoProjectLimit)
	_, err := m.inodeCall(&format.InodeArgs{Op: format.OpProjectUsage, Flags: format.UsageAsIs, Version: id}, buf)
	if err == unix.EINVAL {
		err = unix.ENOTTY
	}
	return format.ProjectUse{Bytes: le.Uint64(buf), Inodes: le.Uint64(buf[8:]), Total: le.Uint64(buf[16:])}, err
}

// CountProject makes some entries of dir count for a project, from position pos on. It returns the
// directories among them, the next position or 0 at the end, and how many inodes it has changed.
func (m *Mount) CountProject(dir format.Ino, id, pos uint64) (dirs []format.Ino, next uint64, changed int, _ error) {
	buf := make([]byte, format.ProjectHeadSize+8*format.MaxProjectEntries)
	n, err := m.inodeCall(&format.InodeArgs{Op: format.OpCountProject, Ino: dir, Version: id, Offset: pos}, buf)
	if err != nil {
		return nil, 0, 0, err
	}
	le := binary.LittleEndian
	for i := range n {
		dirs = append(dirs, format.Ino(le.Uint64(buf[format.ProjectHeadSize+8*i:])))
	}
	return dirs, le.Uint64(buf), int(le.Uint64(buf[8:])), nil
}

// CountInode makes one inode count for a project, or for none if id is 0.
func (m *Mount) CountInode(ino format.Ino, id uint64) error {
	_, err := m.inodeCall(&format.InodeArgs{Op: format.OpCountProject, Ino: ino, Version: id},
		make([]byte, format.ProjectHeadSize+8))
	return err
}
