// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// The kernel's NFS server calls a mount from threads of its own, and FUSE does not mark their
// requests. They need other answers than those of local programs: see durable.go for changes,
// [volume.Caller.Repeats] for waits, and [newVerifier] for a daemon that replaces a dead one.

// threadKind says whether a thread belongs to the NFS server.
type threadKind int

const (
	otherThread   threadKind = iota
	nfsThread                // it belongs to the server
	unknownThread            // /proc cannot be read just now, so its changes are committed too
)

// threadKinds recognizes the threads of the NFS server.
type threadKinds struct {
	session    func(thread int) (int, error)
	kernelName func(procfs.Process) (string, error)
	names      recent[int32, string]
}

func newThreadKinds() *threadKinds {
	return &threadKinds{session: unix.Getsid, kernelName: procfs.Process.KernelName}
}

// of costs an ordinary program one system call, since a thread of the kernel has no session.
func (k *threadKinds) of(thread int32) threadKind {
	if thread == 0 {
		return otherThread
	}
	session, err := k.session(int(thread))
	hasExited := err == unix.ESRCH // the server's threads wait for their replies
	if hasExited || err == nil && session != 0 {
		return otherThread
	}
	name, err := k.names.get(thread, func() (string, error) { return k.kernelName(procfs.Process(thread)) })
	switch {
	case err != nil:
		return unknownThread
	case name == "nfsd":
		return nfsThread
	}
	return otherThread
}

// nfsHost is what the host shows of its NFS server.
type nfsHost struct {
	kernel interface {
		MayServe() bool
		Delegates() bool
	}
	loggedAt atomic.Int64 // the minute in which a refusal was last logged
}

// mayBeNFS reports whether a thread can belong to the NFS server. A daemon in a PID namespace gets
// the number 0 for the threads of the kernel, and for all programs outside of that namespace.
func (f *FS) mayBeNFS(thread int32) bool {
	if thread == 0 {
		return f.vol.IsExport() || f.nfsHost.kernel.MayServe()
	}
	return f.kindOf(thread) != otherThread
}

// checkDelegations refuses an open by the NFS server while that may delegate the file to a client,
// which would then miss the changes and locks of other hosts. Linux has no switch for one mount.
func (f *FS) checkDelegations(thread int32) error {
	host := &f.nfsHost
	isNFS := f.kindOf(thread) == nfsThread || thread == 0 && f.vol.IsExport() && host.kernel.MayServe()
	if !isNFS || !host.kernel.Delegates() {
		return nil
	}
	if minute := time.Now().Unix() / 60; host.loggedAt.Swap(minute) != minute {
		f.log.Error("the NFS server may not open files while leases are on, because its clients would miss the " +
			"changes and locks of other hosts: run sysctl -w fs.leases-enable=0, and set that in /etc/sysctl.d")
	}
	return unix.EACCES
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

// refuses reports whether an fsync by a thread has to fail. An unknown thread may belong to a local
// program, which would take the error for a loss of data.
func (v *newVerifier) refuses(thread int32, kindOf func(int32) threadKind) bool {
	if v.isChanged.Load() || kindOf(thread) != nfsThread {
		return false
	}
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
