// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
	"scoutfs/volume/coherence"
)

// notifier is a goroutine that sends notifications, and whose state can be read.
type notifier struct{ tid atomic.Int32 }

// run calls send on a thread of its own.
func (n *notifier) run(send func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	n.tid.Store(int32(unix.Gettid()))
	defer n.tid.Store(0)
	send()
}

// isBlocked reports whether the notifier sleeps in the kernel, and does not just lack a CPU.
func (n *notifier) isBlocked() bool {
	tid := n.tid.Load()
	if tid == 0 {
		return false
	}
	call, err := procfs.CurrentCall(tid)
	return err == nil && call.Nr == unix.SYS_WRITEV
}

// Notify implements [coherence.Conn].
func (*connection) Notify(limit *coherence.Limit, send func(), mayLeave func() bool) {
	var n notifier
	done := make(chan struct{})
	go n.run(func() {
		defer close(done)
		send()
	})
	for began := time.Now(); limit == nil || !limit.IsOver(began); {
		select {
		case <-done:
			return
		case <-time.After(coherence.PagePoll):
		}
		if mayLeave() && n.isBlocked() {
			return
		}
	}
}
