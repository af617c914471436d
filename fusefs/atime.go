// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/volume"
)

// The kernel leaves times of last access to the daemon, whatever the mount's options say. READ,
// READDIR and READLINK move them; after these the kernel asks for the time when a program wants to
// know it.
//
// The kernel serves reads of cached data without a request. So a file that was open only for
// reading counts as read when it is closed, unless other requests came through the handle: tools
// open files to ask for their state, too.

// atimeRule is what a read does that comes through a handle with the given flags.
func (f *FS) atimeRule(handle uint32, dir bool) volume.AtimeRule {
	mount := uint64(unix.MS_RELATIME)
	if f.kernel != nil {
		mount = f.kernel.MountFlags()
	}
	switch {
	case handle&syscall.O_NOATIME != 0, mount&(unix.MS_RDONLY|unix.MS_NOATIME) != 0,
		dir && mount&unix.MS_NODIRATIME != 0:
		return volume.AtimeNever
	case mount&unix.MS_RELATIME != 0:
		return volume.AtimeRelative
	}
	return volume.AtimeAlways
}

// asked are handles that are open only for reading, through which other requests than reads came.
type asked struct {
	n  atomic.Int32 // of m
	mu sync.Mutex
	m  map[uint64]struct{} // +checklocks:mu
}

func (a *asked) add(handle uint64) {
	if writable(uint32(handle)) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.m == nil {
		a.m = make(map[uint64]struct{})
	}
	a.m[handle] = struct{}{}
	a.n.Store(int32(len(a.m)))
}

// take reports whether a handle is one of them, and forgets it.
func (a *asked) take(handle uint64) bool {
	if a.n.Load() == 0 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	_, ok := a.m[handle]
	delete(a.m, handle)
	a.n.Store(int32(len(a.m)))
	return ok
}

// closedAfterReading updates the time of last access of a file that was read from the kernel's
// cache only.
func (f *FS) closedAfterReading(handle uint64, flags uint32, node uint64) {
	ino, k := Ino(node), f.kernel
	// If other mounts take the lock all the time, the kernel has to read again anyway, and an
	// invalidation could make it ignore a size that it was just sent.
	if f.asked.take(handle) || bypass(uint32(handle)) || k != nil && k.DroppedRecently(ino) {
		return
	}
	c := volume.Caller{Atime: f.atimeRule(flags, false)}
	if f.vol.ReadCached(&c, ino) && k != nil {
		k.InvalidateInode(ino, false)
	}
}
