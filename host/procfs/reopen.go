// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// maxSearched is how many descriptors of a thread ReopenFile looks at.
const maxSearched = 1024

// ReopenFile opens with O_PATH a file that a thread has open. dev is the number of its device as
// MAJOR:MINOR. No file system is asked anything, so the call does not wait for one.
func ReopenFile(tid int32, dev string, ino uint64) (fd int, ok bool) {
	if tid == 0 {
		return -1, false
	}
	dir := threadDir(tid) + "/fd/"
	if call, err := CurrentCall(tid); err == nil {
		if fd, ok := reopen(dir+strconv.FormatUint(call.Args[0], 10), dev, ino); ok {
			return fd, true
		}
	}
	d, err := os.Open(dir)
	if err != nil {
		return -1, false
	}
	defer d.Close()
	names, _ := d.Readdirnames(maxSearched)
	for _, name := range names {
		if fd, ok := reopen(dir+name, dev, ino); ok {
			return fd, true
		}
	}
	return -1, false
}

// reopen opens the link of a descriptor if it leads to the file. The first look is at what /proc
// itself knows: following a link to a network file system may make that ask its server.
func reopen(link, dev string, ino uint64) (fd int, ok bool) {
	if !hasIno(link, ino) {
		return -1, false
	}
	fd, err := unix.Open(link, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, false
	}
	if st, err := cachedStat(fd); err != nil || st.Ino != ino || devName(st.Dev_major, st.Dev_minor) != dev {
		unix.Close(fd)
		return -1, false
	}
	return fd, true
}

// hasIno reports whether the descriptor of a link has the inode number. It is true before
// Linux 5.14, which does not tell.
func hasIno(link string, ino uint64) bool {
	b, err := readFile(strings.Replace(link, "/fd/", "/fdinfo/", 1))
	_, rest, tells := strings.Cut(string(b), "\nino:\t")
	return err == nil && (!tells || strings.HasPrefix(rest, strconv.FormatUint(ino, 10)+"\n"))
}

func cachedStat(fd int) (st unix.Statx_t, err error) {
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
	return st, err
}
