// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"scoutfs/internal/procfs"
)

// A thread that sleeps anywhere but in a FUSE request does not wait for its reply.
func TestRequestState(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	fd, tid, ended := int(r.Fd()), make(chan int), make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread()
		tid <- syscall.Gettid()
		_, _ = syscall.Read(fd, make([]byte, 1))
	}()
	defer func() {
		w.Close()
		<-ended
		r.Close()
	}()
	reader := int32(<-tid)
	// On its way to the read the thread can also sleep in the Go runtime, and wake again.
	for ; ; time.Sleep(time.Millisecond) {
		call, err := procfs.CurrentCall(reader)
		if err != nil && !errors.Is(err, syscall.ESRCH) { // ESRCH: the thread runs
			t.Skipf("this kernel does not tell the system calls of threads: %v", err)
		}
		if err == nil && call.Nr == syscall.SYS_READ {
			break
		}
	}
	if where, err := procfs.WaitChannel(reader); err != nil || where == "0" {
		t.Skipf("this kernel does not tell where threads sleep: %q %v", where, err)
	}
	if requestState(reader) != threadElsewhere {
		t.Error("a thread that reads from a pipe counts as waiting for a request")
	}
	if requestState(-1) != threadWaits {
		t.Error("a thread whose state cannot be read does not count as waiting for a request")
	}
}
