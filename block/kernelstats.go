// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// kernelStats are files with the kernel's counts of what block devices have completed: of an
// open device, and of the disk below a file or a loop device, which a long flush writes to.
// Reading them never waits for a device.
type kernelStats []string

func kernelStatsOf(fd int) (k kernelStats) {
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return nil
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		var fs unix.Statfs_t
		_ = unix.Fstatfs(fd, &fs) // after an error the type counts as unknown
		return k.add(uint64(st.Dev), &fs)
	}
	k = k.add(uint64(st.Rdev), nil)
	backing := readLine(filepath.Join("/sys/dev/block", devNumber(uint64(st.Rdev)), "loop/backing_file"))
	var fs unix.Statfs_t
	if backing != "" && unix.Stat(backing, &st) == nil && unix.Statfs(backing, &fs) == nil {
		k = k.add(uint64(st.Dev), &fs)
	}
	return k
}

// allDisks has the counts of all disks of the host.
const allDisks = "/proc/diskstats"

// add adds a device, which is that of the file system fs if that is not nil. Some file systems
// have no device number of their own but are on a disk of this host: then any disk counts. File
// systems like NFS have no device at all.
func (k kernelStats) add(dev uint64, fs *unix.Statfs_t) kernelStats {
	path := fmt.Sprintf("/sys/dev/block/%s/stat", devNumber(dev))
	if _, err := os.Stat(path); err == nil {
		return append(k, path)
	}
	if fs != nil && slices.Contains([]int64{unix.BTRFS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, zfsMagic},
		int64(fs.Type)) {
		return append(k, allDisks)
	}
	return k
}

const zfsMagic = 0x2fc12fc1

// completed adds up requests and sectors. The other columns count time, which passes anyway.
func (k kernelStats) completed() (reads, writes uint64) {
	for _, path := range k {
		text, _ := os.ReadFile(path)
		for line := range strings.Lines(string(text)) {
			cols := strings.Fields(line)
			if path == allDisks {
				cols = cols[min(3, len(cols)):] // skip the device's number and name
			}
			for i, col := range cols {
				n, err := strconv.ParseUint(col, 10, 64)
				switch {
				case err != nil:
				case i == 0, i == 2:
					reads += n
				case i == 4, i == 6, i == 11, i == 13, i == 15: // discards and flushes count as writes
					writes += n
				}
			}
		}
	}
	return reads, writes
}

// KernelCompleted implements [KernelCounter].
func (f *File) KernelCompleted() (reads, writes uint64) { return f.kernel.completed() }
