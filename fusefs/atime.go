// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/volume"
)

// The kernel leaves times of last access to the daemon, whatever the mount's options say. READ,
// READDIR and READLINK move them; after these the kernel asks for the time when a program wants to
// know it.
//
// The kernel serves reads of cached data without a request. So a file that was open only for
// reading counts as read when it is closed, unless other requests came through the handle: tools
// open files to ask for their state, too.

// mountFlags returns the generic options that the mount has now.
func (f *FS) mountFlags() uint64 {
	if f.kernel == nil {
		return unix.MS_RELATIME
	}
	return f.kernel.MountFlags()
}

// atimeRule is what a read does that comes through a handle with the given flags.
func (f *FS) atimeRule(handle uint32, dir bool) volume.AtimeRule {
	mount := f.mountFlags()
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
	n  atomic.Int32 // the length of m
	mu sync.Mutex
	m  map[uint64]struct{} // guarded by mu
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

// showAtime follows the close of a file. It updates the time of last access if the file was read
// from the kernel's cache only, and has the kernel ask for a time that it may not know.
func (f *FS) showAtime(handle uint64, flags uint32, ino format.Ino) {
	moved := false
	if !writable(uint32(handle)) && !f.asked.take(handle) && !bypass(uint32(handle)) {
		moved = f.vol.ReadCached(&volume.Caller{Atime: f.atimeRule(flags, false)}, ino)
	}
	if f.inodes != nil && (f.inodes.TakeHiddenAtime(ino) || moved) {
		f.kernel.InvalidateInode(ino, false)
	}
}
