// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestZeroCopyLimitsWaits: a user's calls that wait cannot use up the buffers of a CPU.
func TestZeroCopyLimitsWaits(t *testing.T) {
	const share = 1280
	v := MountZeroCopy(NewVolume(t))
	other := startGreedy(v, "read")
	expect(other, t, asyncCalls)
	v.AwaitPlaces(asyncCalls)
	lock := func(name string) error {
		return WithFile(v.On(name), unix.O_RDONLY|unix.O_CREAT, func(fd int) error {
			return unix.Flock(fd, unix.LOCK_SH)
		})
	}
	holder := int((&UpgradeLoad{T: t}).Open(v.On("taken"), os.O_RDWR).Fd())
	NoError(t, "lock", unix.Flock(holder, unix.LOCK_EX))
	var wg sync.WaitGroup
	for range share - asyncCalls/2 {
		wg.Go(func() {
			runtime.LockOSThread() // the thread ends with the goroutine
			var all unix.Sigset_t
			all.Val[0] = ^all.Val[0] // a signal of the runtime would make the call start again
			if err := errors.Join(unix.PthreadSigmask(unix.SIG_BLOCK, &all, nil), lock("taken")); err != nil {
				t.Error(err)
			}
		})
	}
	v.AwaitLockWaiters(share - asyncCalls/2)
	if err := lock("taken"); err != unix.ENOLCK {
		t.Errorf("a wait beyond the share: %v", err)
	}
	NoError(t, "a free lock", lock("free"))
	NoError(t, "unlock", unix.Flock(holder, unix.LOCK_UN))
	wg.Wait()
	exit(other, t)
}
