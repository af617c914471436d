// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestFlushBehindAFailure: the device has failed a flush whose thread gets no CPU yet. The next
// flush must not succeed before that failure is counted.
func TestFlushBehindAFailure(t *testing.T) {
	var hasFailed atomic.Bool
	failed, checked, ended := make(chan struct{}), make(chan struct{}), make(chan error)
	t.Cleanup(func() { sysFdatasync = unix.Fdatasync })
	sysFdatasync = func(int) error {
		if hasFailed.Swap(true) {
			return nil
		}
		close(failed)
		select {
		case <-checked:
		case <-time.After(50 * time.Millisecond):
		}
		return syscall.EIO
	}
	f := &File{path: "shared"}
	go func() { ended <- f.Flush() }()
	<-failed
	if err := f.Flush(); err != nil || f.FlushFailures() != 1 {
		t.Errorf("the second flush: error %v with %d failures, want none with 1", err, f.FlushFailures())
	}
	close(checked)
	if <-ended == nil {
		t.Error("the first flush did not fail")
	}
}
