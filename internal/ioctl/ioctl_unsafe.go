// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package ioctl makes the system calls of doc/interfaces.md for the programs of this project.
package ioctl

import (
	"encoding/binary"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// Do performs an ioctl; arg is the argument's memory. It returns the ioctl's own result.
func Do(fd int, nr format.IoctlNr, arg []byte) (int, error) {
	for {
		n, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(nr), uintptr(unsafe.Pointer(unsafe.SliceData(arg))))
		switch errno {
		case 0:
			return int(n), nil
		case syscall.EINTR:
			continue
		}
		return 0, errno
	}
}

// Address is the address of s, for a field of an ioctl's argument. s stays there until p is unpinned.
func Address[T any](p *runtime.Pinner, s []T) uint64 {
	first := unsafe.SliceData(s)
	p.Pin(first)
	return uint64(uintptr(unsafe.Pointer(first)))
}

// WithArray performs an ioctl whose argument has the address of an array in the field ptr. It returns as many
// elements as the result says.
func WithArray[A format.Fixed, T any](fd int, nr format.IoctlNr, arg *A, ptr *uint64, array []T) ([]T, error) {
	var pin runtime.Pinner
	defer pin.Unpin()
	*ptr = Address(&pin, array)
	n, err := Do(fd, nr, format.Bytes(arg))
	return array[:n], err
}

// OpenInode opens any inode but the root by its number; mount is a file of the same mount. See
// doc/interfaces.md#open-by-inode-number.
func OpenInode(mount int, ino format.Ino, flags int) (int, error) {
	const inodeHandle = 0x81
	var handle [16]byte
	binary.LittleEndian.PutUint64(handle[:], uint64(ino))
	for {
		if fd, err := unix.OpenByHandleAt(mount, unix.NewFileHandle(inodeHandle, handle[:]), flags|unix.O_CLOEXEC); err != syscall.EINTR {
			return fd, err
		}
	}
}
