// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// File is an open file of a process.
type File struct {
	Ino     uint64
	Pos     int64  // where the next read begins
	MountID string // the same ID as in mountinfo
}

// OpenFile returns the file that a thread has open as descriptor fd. It fails with EBADF if there
// is none, or one that was opened with O_PATH.
func OpenFile(tid int32, fd uint64) (f File, err error) {
	if tid == 0 || fd > 1<<31-1 {
		return f, syscall.EBADF
	}
	b, err := readFile(threadDir(tid) + "/fdinfo/" + strconv.FormatUint(fd, 10))
	if errors.Is(err, fs.ErrNotExist) {
		return f, syscall.EBADF
	}
	if err != nil {
		return f, err
	}
	if f, err = parseFileInfo(string(b)); err != nil {
		return f, err
	}
	if f.Ino == 0 { // Linux reports the number only since 5.14
		var st unix.Statx_t
		link := threadDir(tid) + "/fd/" + strconv.FormatUint(fd, 10)
		if err := unix.Statx(unix.AT_FDCWD, link, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st); err != nil {
			return f, syscall.EBADF
		}
		f.Ino = st.Ino
	}
	return f, nil
}

func parseFileInfo(text string) (f File, err error) {
	// Lines after the first four depend on the kind of file, and a user may have chosen their text.
	lines := strings.SplitN(text, "\n", 5)
	for _, line := range lines[:len(lines)-1] {
		name, val, _ := strings.Cut(line, ":")
		val = strings.TrimSpace(val)
		switch name {
		case "flags":
			if flags, err := strconv.ParseUint(val, 8, 64); err != nil || flags&unix.O_PATH != 0 {
				return f, syscall.EBADF
			}
		case "mnt_id":
			f.MountID = val
		case "pos":
			f.Pos, _ = strconv.ParseInt(val, 10, 64)
		case "ino":
			f.Ino, _ = strconv.ParseUint(val, 10, 64)
		}
	}
	return f, nil
}

// RealPath returns the absolute path of a file without symbolic links. It does not access a file
// system that is mounted on path, so it also works on a dead mount.
func RealPath(path string) (string, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", err
	}
	defer unix.Close(fd)
	return PathOf(fd)
}

// PathOf returns the path of a file that this process has open, without symbolic links.
func PathOf(fd int) (string, error) { return os.Readlink(Current.Path("fd/" + strconv.Itoa(fd))) }
