// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/internal/host/procfs"
)

// The kernel's NFS server calls a mount from threads of its own, and FUSE does not mark their
// requests. They need other answers than those of local programs: see durable.go for changes,
// [volume.Caller.Repeats] for waits, and [newVerifier] for a daemon that replaces a dead one.

// nfsMemory is how long the daemon relies on what it has found out about a thread.
const nfsMemory = 10 * time.Second

// nfsThreads recognizes the threads of the NFS server.
type nfsThreads struct {
	mu    sync.Mutex
	until time.Time      // guarded by mu
	known map[int32]bool // guarded by mu
}

// has costs an ordinary program one system call, since a thread of the kernel has no session.
func (n *nfsThreads) has(thread int32) bool {
	if session, err := unix.Getsid(int(thread)); thread == 0 || session != 0 || err != nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if now := time.Now(); now.After(n.until) {
		n.until = now.Add(nfsMemory)
		n.known = make(map[int32]bool)
	}
	is, isKnown := n.known[thread]
	if !isKnown {
		name, err := procfs.Process(thread).KernelName()
		if err != nil { // the next request asks again
			return false
		}
		is = name == "nfsd"
		n.known[thread] = is
	}
	return is
}

// newVerifier makes the NFS server change its write verifier, so that its clients send again what
// an earlier daemon may have lost. The server does that when an fsync fails with ETIMEDOUT, and has
// the client repeat its call. No fsync may succeed before the change, so they all fail until a
// thread returns that has had the error.
type newVerifier struct {
	isChanged atomic.Bool

	mu      sync.Mutex
	refused map[int32]bool // guarded by mu
}

// refuses reports whether an fsync by a thread of the NFS server has to fail.
func (v *newVerifier) refuses(thread int32) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.refused[thread] {
		v.isChanged.Store(true)
	}
	if v.isChanged.Load() {
		return false
	}
	if v.refused == nil {
		v.refused = make(map[int32]bool)
	}
	v.refused[thread] = true
	return true
}
