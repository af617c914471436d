// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// ioctl performs an ioctl; arg is the argument's memory. It returns the ioctl's own result.
func (f File) ioctl(nr format.IoctlNr, arg []byte) (int, error) {
	if f.Kernel != nil {
		return f.Kernel(nr, arg)
	}
	for {
		n, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(f.Fd), uintptr(nr),
			uintptr(unsafe.Pointer(unsafe.SliceData(arg))))
		switch errno {
		case 0:
			return int(n), nil
		case syscall.EINTR:
			continue
		}
		return 0, errno
	}
}

// address is the address of s, for a field of an ioctl's argument. s stays there until p is
// unpinned.
func address[T any](p *runtime.Pinner, s []T) uint64 {
	first := unsafe.SliceData(s)
	p.Pin(first)
	return uint64(uintptr(unsafe.Pointer(first)))
}

// call performs an ioctl that has no result but its argument.
func call[A format.Fixed](f File, nr format.IoctlNr, arg *A) error {
	_, err := f.ioctl(nr, format.Bytes(arg))
	return err
}

// withArray performs an ioctl whose argument has the address of an array in the field ptr. It
// returns as many elements as the result says, but no more than the array has.
func withArray[A format.Fixed, T any](f File, nr format.IoctlNr, arg *A, ptr *uint64, array []T) ([]T, error) {
	var pin runtime.Pinner
	defer pin.Unpin()
	*ptr = address(&pin, array)
	n, err := f.ioctl(nr, format.Bytes(arg))
	return array[:min(n, len(array))], err
}
