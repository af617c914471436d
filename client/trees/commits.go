// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// commits has the volumes that a command changes. The command commits them before it exits, since
// its caller may go on to remove the originals.
type commits struct {
	volumes *volumes
	seen    map[uint64]bool // the devices of all file systems
	dirs    []int           // an open directory of each volume
	isBlind bool            // a directory could not be opened, so it may be on a volume
}

// note is called for each directory that may change. dir may have O_PATH.
func (c *commits) note(dir int) {
	var st unix.Statx_t
	if unix.Statx(dir, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st) != nil {
		return // no change can succeed there
	}
	dev := unix.Mkdev(st.Dev_major, st.Dev_minor)
	if c.seen[dev] {
		return
	}
	if c.seen == nil {
		c.seen = map[uint64]bool{}
	}
	c.seen[dev] = true
	fd, err := openAt(dir, ".", unix.O_DIRECTORY)
	switch {
	case err != nil:
		c.isBlind = c.isBlind || isOnFUSE(dir)
	case c.volumes.has(dev, fd):
		c.dirs = append(c.dirs, fd)
	default:
		unix.Close(fd)
	}
}

// noteParent is note for the directory that has a path.
func (c *commits) noteParent(path string) {
	if fd, err := openAt(unix.AT_FDCWD, parentOf(path), unix.O_PATH|unix.O_DIRECTORY); err == nil {
		c.note(fd)
		unix.Close(fd)
	}
}

// finish commits the volumes.
func (c *commits) finish(o Observer) {
	defer holdSignals()()
	if c.isBlind {
		unix.Sync()
	}
	for _, fd := range c.dirs {
		if err := commit(fd); err != nil {
			o.Failed(err)
		}
		unix.Close(fd)
	}
}

// commit commits the volume of an open file or directory.
func commit(fd int) error {
	if err := unix.Fsync(fd); err != nil {
		return fmt.Errorf("cannot commit, so the changes may be lost (see scoutfs health): %w", err)
	}
	return nil
}
