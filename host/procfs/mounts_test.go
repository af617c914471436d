// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"errors"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

func TestMounts(t *testing.T) {
	dir := t.TempDir()
	if _, err := readMounts(dir + "/mountinfo"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a process that has ended: %v", err)
	}
	const text = `22 1 259:1 / / rw,relatime - ext4 /dev/vda ro,discard
30 22 0:50 / /a\040-\040b\011c\012d\134040 rw,idmapped shared:9 master:2 unbindable - fuse.a\040b /dev/x\040\043 rw
31 22 0:51 /gone//deleted /bound ro shared:1 - tmpfs - rw
not a mount
32 31 0:52 / /no` + "\u00a0" + `break rw - tmpfs  rw,name=a b
`
	if err := os.WriteFile(dir+"/mountinfo", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	want := []Mount{
		{
			ID: "22", Dev: "259:1", Point: "/", Options: "rw,relatime", Type: "ext4", Source: "/dev/vda",
			SuperOptions: "ro,discard", Root: "/", Parent: "1",
		},
		{
			ID: "30", Dev: "0:50", Point: "/a - b\tc\nd\\040", Options: "rw,idmapped", Type: "fuse.a b",
			Source: "/dev/x #", SuperOptions: "rw", Root: "/", Parent: "22",
		},
		{
			ID: "31", Dev: "0:51", Point: "/bound", Options: "ro", Type: "tmpfs", Source: "-",
			SuperOptions: "rw", Root: "/gone//deleted", Parent: "22",
		},
		{
			ID: "32", Dev: "0:52", Point: "/no\u00a0break", Options: "rw", Type: "tmpfs",
			SuperOptions: "rw,name=a", Root: "/", Parent: "31",
		},
	}
	if got, err := readMounts(dir + "/mountinfo"); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
	own, err := Current.Mounts()
	if !slices.ContainsFunc(own, func(m Mount) bool { return m.Point == "/proc" && m.Type == "proc" }) {
		t.Errorf("no /proc in %q, %v", own, err)
	}
}

// TestOpenMountTable: each change of the mount table is reported.
func TestOpenMountTable(t *testing.T) {
	testenv.NeedRoot(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	}()
	fd, err := OpenMountTable()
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
