// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"
)

// Background is the kernel's limit on the background requests of one FUSE connection: readahead,
// writeback, asynchronous direct I/O and RELEASE.
type Background struct{ limit, congestion int } // descriptors

// OpenBackground opens the limit of the connection whose files have the device number MAJOR:MINOR.
func OpenBackground(dev string) (*Background, error) {
	var major, minor uint32
	if _, err := fmt.Sscanf(dev, "%d:%d", &major, &minor); err != nil {
		return nil, fmt.Errorf("device number %q: %w", dev, err)
	}
	name := fmt.Sprint(major<<20 | minor)
	if b, err := openBackground(unix.AT_FDCWD, "/sys/fs/fuse/connections/"+name); err == nil {
		return b, nil
	}
	root, err := mountControl()
	if err != nil {
		return nil, fmt.Errorf("mount fusectl: %w", err)
	}
	defer unix.Close(root)
	return openBackground(root, name)
}

// mountControl returns a mount of fusectl that is attached to no directory.
func mountControl() (int, error) {
	fs, err := unix.Fsopen("fusectl", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return -1, err
	}
	defer unix.Close(fs)
	if err := unix.FsconfigCreate(fs); err != nil {
		return -1, err
	}
	return unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
}

func openBackground(at int, dir string) (*Background, error) {
	limit, err := unix.Openat(at, dir+"/max_background", unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open max_background of connection %s: %w", dir, err)
	}
	congestion, err := unix.Openat(at, dir+"/congestion_threshold", unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		unix.Close(limit)
		return nil, fmt.Errorf("open congestion_threshold of connection %s: %w", dir, err)
	}
	return &Background{limit, congestion}, nil
}

// Set sets the limit, and the number of requests from which the kernel omits optional ones. If
// there is room then, the kernel wakes one thread that waits for it.
func (b *Background) Set(limit, congestion int) error {
	if _, err := unix.Write(b.congestion, []byte(strconv.Itoa(congestion))); err != nil {
		return fmt.Errorf("set congestion_threshold: %w", err)
	}
	if _, err := unix.Write(b.limit, []byte(strconv.Itoa(limit))); err != nil {
		return fmt.Errorf("set max_background: %w", err)
	}
	return nil
}

// Close leaves the limit as it is.
func (b *Background) Close() {
	unix.Close(b.limit)
	unix.Close(b.congestion)
}
