// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"context"
	"sync/atomic"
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

// archivePresence says whether the volume has an archive, so that new data gets checksums.
type archivePresence struct {
	exists    atomic.Bool
	isLacking atomic.Bool // the root had no state directory, and its lock has stayed here since
}

// findArchive looks for the state directory, unless the answer is known.
func (v *Volume) findArchive(ctx context.Context) {
	a := &v.archive
	if a.exists.Load() || a.isLacking.Swap(true) {
		return
	}
	o := v.start(&Caller{Cancel: ctx.Done()})
	_, err := o.resolve(format.RootIno, archiveStateName)
	o.end()
	if err == nil {
		a.exists.Store(true)
	} else if err != syscall.ENOENT {
		a.isLacking.Store(false)
	}
}

// noteName follows the creation of a name on this mount.
func (a *archivePresence) noteName(dir format.Ino, name string) {
	if dir == format.RootIno && name == archiveStateName {
		a.exists.Store(true)
	}
}
