// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// A daemon that is killed while one of its threads waits in the kernel for the
// daemon's own mount does not end: the thread waits for a reply that will not
// come. Another process has to end the connection.

// ErrOtherMount says that something else is mounted there by now.
var ErrOtherMount = errors.New("fuse: another mount is there")

// ID is the number of what is mounted on dir. The kernel uses none twice
// until the next boot. Kernels before 6.8 have no such numbers, which is an error.
// It asks the mount's daemon nothing.
func ID(dir string) (uint64, error) {
	fd, id, err := openMount(dir)
	if err == nil {
		unix.Close(fd)
	}
	return id, err
}

// openMount opens dir without a request to its daemon.
func openMount(dir string) (fd int, id uint64, err error) {
	fd, err = unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, 0, fmt.Errorf("open mount point %s: %w", dir, err)
	}
	var st unix.Statx_t
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_MNT_ID_UNIQUE, &st)
	if err == nil && st.Mask&unix.STATX_MNT_ID_UNIQUE == 0 {
		err = unix.EOPNOTSUPP
	}
	if err != nil {
		unix.Close(fd)
		return -1, 0, fmt.Errorf("number of the mount on %s: %w", dir, err)
	}
	return fd, st.Mnt_id, nil
}

// Abort ends the connection of the FUSE mount that has the number id and was
// mounted on dir. Threads that wait for its daemon get an error at once, and so do
// later requests. The mount stays in place, so that no program writes to the
// directory below it by mistake. Anything else on dir is left alone, which is an error.
func Abort(dir string, id uint64) error {
	fd, is, err := openMount(dir)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if is != id {
		return fmt.Errorf("abort mount %d on %s: %w", id, dir, ErrOtherMount)
	}
	if err := AbortOpen(fd); err != nil {
		return fmt.Errorf("abort mount %d on %s: %w", id, dir, err)
	}
	return nil
}

// AbortOpen ends the connection of the mount whose root is open as fd.
func AbortOpen(fd int) error {
	// The kernel ends the connection first, and then finds the mount in use by fd.
	if err := unix.Unmount(fmt.Sprint("/proc/self/fd/", fd), unix.MNT_FORCE); err != unix.EBUSY {
		return err
	}
	return nil
}
