// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"unsafe"

	"scoutfs/iouring"

	"golang.org/x/sys/unix"
)

// unregistered maps n bytes that no ring knows. They live as long as the
// process.
func unregistered(n int) []byte {
	b, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		panic(fmt.Sprintf("bench: map %d bytes: %v", n, err))
	}
	return b
}

// page is memory of n bytes at a page boundary, for O_DIRECT.
func page(n int) []byte {
	b := make([]byte, n+4096)
	skip := -uintptr(unsafe.Pointer(unsafe.SliceData(b))) & 4095
	return b[skip:][:n]
}

func addressOf(b []byte) int { return int(uintptr(unsafe.Pointer(&b[0]))) }

// register makes memory the buffer 0 of a ring.
func register(ring *iouring.Commands, b []byte) bool {
	const registerBuffers = 0
	v := unix.Iovec{Base: &b[0]}
	v.SetLen(len(b))
	_, _, errno := unix.Syscall6(unix.SYS_IO_URING_REGISTER, uintptr(ring.FD()), registerBuffers,
		uintptr(unsafe.Pointer(&v)), 1, 0, 0)
	return errno == 0
}
