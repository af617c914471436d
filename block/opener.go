// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import "golang.org/x/sys/unix"

// IsOnlyOpener reports whether f is a plain file on a local file system that nothing else has open:
// no process, no loop device and no storage target. It returns false if that cannot be told.
func (f *File) IsOnlyOpener() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var fs unix.Statfs_t
	if f.closed || unix.Fstatfs(f.fd, &fs) != nil {
		return false
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC,
		unix.OVERLAYFS_SUPER_MAGIC:
	default:
		return false
	}
	// Linux grants a write lease only for a plain file, and only to its sole opener.
	if _, err := unix.FcntlInt(uintptr(f.fd), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return false
	}
	_, err := unix.FcntlInt(uintptr(f.fd), unix.F_SETLEASE, unix.F_UNLCK)
	return err == nil
}
