// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"runtime"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// The runtime hands out its idle threads first, and here these have all made a ring. The exit of
// such a thread could wait for a device that hangs.
func TestOwnThreadHasUsedNoRing(t *testing.T) {
	registersRings, err := makeRing()
	if err != nil {
		testenv.Missing(t, "needs io_uring: %v", err)
	}
	if !registersRings {
		t.Skip("a thread cannot tell whether it has used a ring before Linux 6.3")
	}
	const threads = 32
	ids := make(chan int, threads)
	release := make(chan struct{})
	var wg sync.WaitGroup
	for range threads {
		wg.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			if _, err := makeRing(); err != nil {
				t.Error(err)
			}
			ids <- unix.Gettid()
			<-release
		})
	}
	hasUsedRing := map[int]bool{}
	for range threads {
		hasUsedRing[<-ids] = true
	}
	close(release)
	wg.Wait()

	for range threads {
		GoOnOwnThread(func() { ids <- unix.Gettid() })
	}
	for range threads {
		if id := <-ids; hasUsedRing[id] {
			t.Fatalf("the function ran on thread %d, which has made a ring", id)
		}
	}
}

// makeRing makes an io_uring and closes it. It reports whether io_uring_register(2) takes
// registered rings.
func makeRing() (registersRings bool, err error) {
	const (
		features      = 5       // the word of struct io_uring_params
		registerByReg = 1 << 13 // IORING_FEAT_REG_REG_RING
	)
	var params [30]uint32
	fd, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, 1, uintptr(unsafe.Pointer(&params)), 0)
	if errno != 0 {
		return false, errno
	}
	return params[features]&registerByReg != 0, unix.Close(int(fd))
}
