// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"fmt"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// onOwnThread is [GoOnOwnThread] for a caller that waits.
func onOwnThread(fn func() error) error {
	result := make(chan error)
	GoOnOwnThread(func() { result <- fn() })
	return <-result
}

// withOnlyDescriptors calls fn on a thread that shares no descriptors with the others. A killed
// process keeps its descriptors until its last thread has exited, so any other thread would wait
// for ever for a file system that the process serves. This one has only keep, standard error and
// the descriptors of the runtime's poller, which any thread may have to use.
func withOnlyDescriptors(keep []int, fn func() error) error {
	return onOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_FILES); err != nil {
			return fmt.Errorf("unshare: %w", err)
		}
		open, err := procfs.ThreadDescriptors()
		if err != nil {
			return err
		}
		for _, d := range open {
			isOfPoller := d.Target == "anon_inode:[eventpoll]" || d.Target == "anon_inode:[eventfd]"
			if !slices.Contains(keep, d.FD) && d.FD != unix.Stderr && !isOfPoller {
				unix.Close(d.FD)
			}
		}
		return fn()
	})
}

// GoOnOwnThread runs fn on a thread that exits afterwards, so fn may change the thread's state.
// From Linux 6.3 on, it is a thread whose exit waits for no io_uring.
func GoOnOwnThread(fn func()) {
	go func() {
		runtime.LockOSThread()
		isFirst := unix.Gettid() == os.Getpid() // it never exits, and /proc/self shows its state
		if !isFirst && !threadHasUsedRing() {
			fn()
			return
		}
		// While this goroutine keeps the thread, the next one gets another.
		started := make(chan struct{})
		GoOnOwnThread(func() { close(started); fn() })
		<-started
		runtime.UnlockOSThread()
	}()
}

// threadHasUsedRing reports whether the calling thread has ever made or entered an io_uring. Before
// such a thread closes its descriptors at its exit, it takes the lock of each of these rings.
// Another thread may hold that lock for as long as a device hangs.
//
// Only such a thread has a table of registered rings, and this program leaves the table empty. So
// the kernel answers EBADF for an entry, and EINVAL for an index beyond the table. Without a table,
// both answers are EINVAL. A kernel before Linux 6.3 never gives the first pair of answers.
func threadHasUsedRing() bool {
	const (
		registerProbe     = 8       // IORING_REGISTER_PROBE
		useRegisteredRing = 1 << 31 // IORING_REGISTER_USE_REGISTERED_RING
		beyondTable       = 1 << 30
	)
	probe := func(index uintptr) unix.Errno {
		_, _, errno := unix.Syscall6(unix.SYS_IO_URING_REGISTER, index, registerProbe|useRegisteredRing, 0, 0, 0, 0)
		return errno
	}
	return probe(0) == unix.EBADF && probe(beyondTable) == unix.EINVAL
}
