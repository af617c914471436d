// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build amd64

package mountpoint

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// Poll waits without a time limit for an event on fds. It is for the threads that wait as long as a
// mount exists. [unix.Poll] calls ppoll, whose number here is that of process_vm_writev on arm64:
// a search by number for threads that hang in a caller's memory would find these threads too.
func Poll(fds []unix.PollFd) error {
	_, _, errno := unix.Syscall(unix.SYS_POLL, uintptr(unsafe.Pointer(&fds[0])), uintptr(len(fds)), ^uintptr(0))
	if errno != 0 {
		return errno
	}
	return nil
}
