// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"errors"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"scoutfs/host/procfs"
	"scoutfs/volume/coherence"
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

// In a flood of reads, the last one of a thread must not fail: the thread may wait for its reply.
func TestLastReadOfThreadIsNoReadahead(t *testing.T) {
	const thread, other = -1, -2 // their states cannot be read
	rules := &New(nil, nil).inodes
	begin := func(unique uint64, tid int32, page int64) *pageWait {
		r := coherence.Read{Unique: unique, Ino: 5, Thread: tid, Off: page * pageSize, N: pageSize}
		rules.BeginRead(new(coherence.Transfer), r)
		return &pageWait{inodes: rules, unique: unique, tid: tid, ino: r.Ino, off: r.Off}
	}
	ahead, last := begin(10, thread, 7), begin(12, thread, 3)
	begin(14, other, 9)
	for _, c := range []struct {
		state      threadState
		waitedLong bool
		aheadFails bool
	}{{threadRuns, false, true}, {threadWaits, false, false}, {threadWaits, true, true}} {
		if got := ahead.isReadAhead(c.state, c.waitedLong); got != c.aheadFails {
			t.Errorf("%+v: the earlier read may fail: %t", c, got)
		}
		if last.isReadAhead(c.state, c.waitedLong) {
			t.Errorf("%+v: the last read may fail", c)
		}
	}
}
