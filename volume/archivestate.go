// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"syscall"

	"scoutfs/format"
)

// The archiver keeps its state in a directory in the volume's root. Released files cannot be
// recalled without it. See doc/reference/semantics.md#the-archivers-state-directory.
const (
	archiveStateName = ".scoutfs-archive"
	archiveIDXattr   = "trusted.archive.id"
)

// checkArchiveState returns EPERM if s, which is about to lose its name in dir, is the state
// directory of an archive. Both inodes are locked.
func (o *op) checkArchiveState(dir, s *inodeEdit, name string) error {
	if dir.ino != format.RootIno || name != archiveStateName || !isDir(&s.in) || s.in.UID != 0 {
		return nil
	}
	switch _, _, err := o.findXattr(s.lk, s.ino, archiveIDXattr); err {
	case nil:
		return syscall.EPERM
	case errNoAttr:
		return nil
	default:
		return err
	}
}
