// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import (
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

func TestFileSystemOf(t *testing.T) {
	t.Setenv(AllowTmpfs, "")
	one, other := fileSystemOf(t.TempDir()), fileSystemOf(t.TempDir())
	if one != other || one.ID == "" || one.ID == fileSystemOf("/proc").ID {
		t.Errorf("two temporary directories are on %+v and %+v", one, other)
	}
	if fs := fileSystemOf(t.TempDir() + "/missing"); fs != (FileSystem{}) {
		t.Errorf("a missing directory is on %+v", fs)
	}
	for m, want := range map[procfs.Mount]FileSystem{
		{Dev: "0:51", Type: "zfs", Source: "tank/a"}:       {ID: "zfs tank"},
		{Dev: "0:52", Type: "zfs", Source: "tank"}:         {ID: "zfs tank"},
		{Dev: "8:1", Type: "ext4", Source: "/dev/sda1"}:    {ID: "8:1"},
		{Dev: "252:0", Type: "ext4", Source: "/dev/zram0"}: {ID: "252:0", IsInMemory: true},
	} {
		if got := fileSystemOfMount(m, unix.EXT4_SUPER_MAGIC); got != want {
			t.Errorf("%+v is on %+v", m, got)
		}
	}
}
