// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// AllowTmpfs is the environment variable with which a test lets memory count as a disk.
const AllowTmpfs = "SCOUTFS_ALLOW_TMPFS"

// FileSystem is what keeps a directory of the host.
type FileSystem struct {
	ID         string // the same for directories of this host that are lost together; empty if it is unknown
	IsInMemory bool
}

// fileSystemOf returns the zero value for a directory that cannot be opened, whose next use fails.
func fileSystemOf(dir string) (fs FileSystem) {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fs
	}
	defer unix.Close(fd)
	var kind unix.Statfs_t
	var st unix.Statx_t
	if unix.Fstatfs(fd, &kind) != nil || unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_MNT_ID, &st) != nil {
		return fs
	}
	// Each subvolume of btrfs has its own device number, and only the table has the common one.
	table, _ := procfs.Current.Mounts()
	id := strconv.FormatUint(st.Mnt_id, 10)
	mount := procfs.Mount{Dev: strconv.Itoa(int(st.Dev_major)) + ":" + strconv.Itoa(int(st.Dev_minor))}
	if i := slices.IndexFunc(table, func(m procfs.Mount) bool { return m.ID == id }); i >= 0 {
		mount = table[i]
	}
	fs = fileSystemOfMount(mount, uint32(kind.Type))
	fs.IsInMemory = fs.IsInMemory && os.Getenv(AllowTmpfs) != "1"
	return fs
}

func fileSystemOfMount(m procfs.Mount, magic uint32) FileSystem {
	if m.Type == "zfs" {
		pool, _, _ := strings.Cut(m.Source, "/")
		return FileSystem{ID: "zfs " + pool}
	}
	isRAMDisk := strings.HasPrefix(m.Source, "/dev/ram") || strings.HasPrefix(m.Source, "/dev/zram")
	return FileSystem{m.Dev, isRAMDisk || magic == unix.TMPFS_MAGIC || magic == unix.RAMFS_MAGIC}
}
