// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"syscall"

	"scoutfs/cluster/filelock"
	"scoutfs/format"
)

// The values of the option locks.
const (
	locksAuto    = "auto" // the same as locksCluster
	locksCluster = "cluster"
	locksLocal   = "local"
)

// The values of [format.MountInfo].FileLocks.
const (
	scopeUnsupported = iota
	scopeCluster
	scopeLocal
	scopeLimited
)

// lockScopes are their names in [Peer].
var lockScopes = [...]string{"unsupported", "cluster", "local", "limited"}

// FileLocks returns what keeps the locks of flock and fcntl. It is nil if the kernel has to.
func (m *Mount) FileLocks() *filelock.Client { return m.fileLocks }

// newFileLocks returns nil if the kernel keeps the file locks. That is decided once for each mount,
// so an upgrade does not change it.
func (m *Mount) newFileLocks() *filelock.Client {
	inherited := m.o.Inherit
	if m.o.Locks == locksLocal || inherited != nil && inherited.FileLocks == nil {
		return nil
	}
	c := filelock.NewClient(fileLockLink{m})
	if inherited != nil {
		c.Restore(inherited.FileLocks)
		inherited.FileLocks = nil // it may be large
	}
	return c
}

// onFileLocks returns what the connection calls for each new server, or nil.
func (m *Mount) onFileLocks() func(offered bool) {
	if m.fileLocks == nil {
		return nil
	}
	return func(offered bool) {
		if !offered {
			m.log.Warn("the leader has no file locks, so flock and fcntl fail with ENOLCK: mount all quorum " +
				"members with this program, or mount with locks=local if locks need not exclude other mounts")
		}
		m.fileLocks.NewLeader(offered)
	}
}

func (m *Mount) closeFileLocks() {
	if m.fileLocks != nil {
		m.fileLocks.Close()
	}
}

func (m *Mount) lockScope() uint8 {
	switch {
	case m.o.Locks == locksLocal:
		return scopeLocal
	case m.fileLocks == nil:
		return scopeUnsupported
	case m.fileLocks.IsClusterWide():
		return scopeCluster
	}
	return scopeLimited
}

// fileLockLink implements [filelock.Link].
type fileLockLink struct{ m *Mount }

// Send implements [filelock.Link]. Only the server answers EINVAL. Other errors end the mount, and
// may come before the call returns.
func (l fileLockLink) Send(request []byte, reply func([]byte)) {
	l.m.client.Load().Send(format.CmdFileLock, request, func(answer []byte, err error) {
		if err == nil || errors.Is(err, syscall.EINVAL) {
			reply(answer)
		}
	})
}

// HasLease implements [filelock.Link].
func (l fileLockLink) HasLease() bool { return l.m.lease.valid() }

// Withdraw implements [filelock.Link]. The first server may answer before the mount has stored its
// connection, and then nothing was sent.
func (l fileLockLink) Withdraw() {
	if c := l.m.client.Load(); c != nil {
		c.Withdraw(format.CmdFileLock)
	}
}
