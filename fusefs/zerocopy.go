// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/format"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/callers"
	"scoutfs/volume"
)

// openZeroCopy is FOPEN_IO_URING_ZERO_COPY.
const openZeroCopy = 1 << 8

// wantsZeroCopy reports whether the kernel is to lend the pages of all READs and WRITEs of a new
// handle. That pays only if most of them are whole blocks that go to the device at once.
func (f *FS) wantsZeroCopy(c *volume.Caller, ino format.Ino, flags uint32) bool {
	switch {
	case !f.opts.ZeroCopy.IsOn():
		return false
	case flags&syscall.O_DIRECT != 0:
		return true
	case writable(flags) || bypass(flags):
		return false
	}
	a, err := f.vol.Getattr(c, ino)
	return err == nil && a.Size >= fuseconn.MaxWrite
}

// setLockWithinShare is SetLkw on a mount with zero copy, where only so many requests can wait. A
// call beyond the user's share gets the lock if that is free, and ENOLCK otherwise.
func (f *FS) setLockWithinShare(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	kept, isResumed := f.lockWaits.LoadAndDelete(in.Unique)
	wait, _ := kept.(*callers.Wait)
	if !isResumed {
		wait, _ = f.waits.Begin(int32(in.Pid), 0) // nil if it is refused
	}
	status := f.setLock(cancel, in, wait != nil)
	if f.lockCalls.get(in.Unique) != nil {
		f.lockWaits.Store(in.Unique, wait)
		return status
	}
	if wait == nil && status == fuse.EAGAIN {
		return fuse.Status(syscall.ENOLCK)
	}
	wait.End()
	return status
}
