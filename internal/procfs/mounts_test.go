// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs_test

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/internal/procfs"
)

// TestOpenMountTable: each change of the mount table is reported.
func TestOpenMountTable(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to mount")
	}
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	}()
	fd, err := procfs.OpenMountTable()
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	for i := range 100 {
		flags := [...]uintptr{unix.MS_NOATIME, unix.MS_RELATIME}[i%2]
		if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|flags, ""); err != nil {
			t.Fatal(err)
		}
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLPRI}}
		n, err := unix.Poll(fds, 1000)
		for err == unix.EINTR {
			n, err = unix.Poll(fds, 1000)
		}
		if n != 1 || err != nil {
			t.Fatalf("change %d was not reported: %d, %v", i, n, err)
		}
	}
}
