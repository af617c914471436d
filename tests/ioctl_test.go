// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// ioctl performs an ioctl with its argument in place.
func ioctl[T format.Fixed](fd int, nr format.IoctlNr, arg *T) (int, error) {
	n, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(nr), uintptr(unsafe.Pointer(arg)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// interrupted makes a system call on a thread that gets signals, which the Go runtime
// handles, until the call ends.
func interrupted(call func() (int, error)) (n int, err error) {
	thread, done := make(chan int), make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		thread <- unix.Gettid()
		n, err = call()
	}()
	tid := <-thread
	for {
		select {
		case <-done:
			return n, err
		case <-time.After(10 * time.Millisecond):
			_ = unix.Tgkill(os.Getpid(), tid, unix.SIGURG)
		}
	}
}
