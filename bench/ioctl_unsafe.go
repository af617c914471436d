// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"math"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

func ioctl[T format.Fixed](fd int, nr format.IoctlNr, a *T) (int, error) {
	n, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(nr), uintptr(unsafe.Pointer(a)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

func dataVersion(fd int) (uint64, error) {
	var a format.IocStatMoreResult
	_, err := ioctl(fd, format.IocStatMore, &a)
	return a.DataVersion, err
}

// stageBlock brings a part of an offline file back.
func stageBlock(fd int, b []byte, off int64) (int, error) {
	version, err := dataVersion(fd)
	if err != nil {
		return 0, err
	}
	a := format.IocStageArgs{DataVersion: version, BufPtr: uint64(uintptr(unsafe.Pointer(&b[0]))), Offset: uint64(off), Length: int32(len(b))}
	n, err := ioctl(fd, format.IocStage, &a)
	runtime.KeepAlive(b)
	return n, err
}

// walkChanged fills found with entries of the index of changed contents, from *next on, and moves *next behind them.
func walkChanged(fd int, next *format.IocWalkEntry, found []format.IocWalkEntry) (int, error) {
	a := format.IocWalkInodesArgs{
		First: *next, Last: format.IocWalkEntry{Major: math.MaxUint64, Ino: math.MaxUint64, Minor: math.MaxUint32},
		EntriesPtr: uint64(uintptr(unsafe.Pointer(&found[0]))), NrEntries: uint32(len(found)), Index: 1,
	}
	n, err := ioctl(fd, format.IocWalkInodes, &a)
	runtime.KeepAlive(found)
	if n > 0 {
		*next = found[n-1]
		next.Ino++ // no inode has the greatest number
	}
	return n, err
}
