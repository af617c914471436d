// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stamp

import (
	"fmt"
	"hash/fnv"
	"os"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// PathID is a number that is the same for the same file or device during one boot of one host, and
// differs for a copy. It is 0 if the path cannot be examined.
func PathID(path string) uint64 {
	var st unix.Statx_t
	boot, err := procfs.BootID()
	if err != nil || unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st) != nil {
		return 0
	}
	h := fnv.New64a()
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		// The sequence number changes when a loop device gets another file.
		seq, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/diskseq", st.Rdev_major, st.Rdev_minor))
		fmt.Fprintln(h, boot, st.Rdev_major, st.Rdev_minor, seq)
	} else {
		fmt.Fprintln(h, boot, st.Dev_major, st.Dev_minor, st.Ino, st.Btime)
	}
	return h.Sum64()
}
