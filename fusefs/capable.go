// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/procfs"
	"scoutfs/volume"
)

// capable reports whether the thread that asks has a capability in the
// initial user namespace. FUSE hands over only user, group and thread id, so
// the kernel is asked for the rest. A caller that cannot be looked at has none.
func capable(c *volume.Caller, capability int) bool {
	return capabilitiesOf(c)>>capability&1 != 0
}

// capabilitiesOf returns a bit for each capability of the thread that asks.
func capabilitiesOf(c *volume.Caller) uint64 {
	head, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3, Pid: c.PID}, [2]unix.CapUserData{}
	if c.PID == 0 || unix.Capget(&head, &sets[0]) != nil || !sameUserNamespace(c) {
		return 0
	}
	return uint64(sets[1].Effective)<<32 | uint64(sets[0].Effective)
}

// checkOwner refuses what only the owner of an inode may do. The kernel has checked that, but for
// an open file by the owner that it knew, and another mount may have changed the owner since. A
// caller whose capabilities cannot be looked up from here, or that may use an idmapped mount, has
// passed the kernel's check only.
func (f *FS) checkOwner(c *volume.Caller, ino format.Ino) error {
	if k := f.kernel; k != nil && !k.WasInvalidated(ino) {
		return nil // the kernel knows the owner
	}
	identify(c)
	if c.UID == 0 || c.UID == unknownID {
		return nil
	}
	a, err := f.vol.Getattr(c, ino)
	if err != nil || a.UID == c.UID || c.Has(volume.CapFowner) || c.Has(volume.CapChown) || !sameUserNamespace(c) ||
		f.idmapped(c) {
		return err
	}
	return syscall.EPERM
}

// checkAccess repeats the kernel's check for the permissions in want, if the kernel may have made
// it by an old mode or owner. It leaves out the same callers as [FS.checkOwner].
func (f *FS) checkAccess(c *volume.Caller, ino format.Ino, want uint16) error {
	if !f.vol.KernelMayHaveOldAccess(ino) {
		return nil
	}
	user := *c
	identify(&user)
	if user.UID == 0 || user.UID == unknownID {
		return nil
	}
	user.Member = memberOnce()
	err := f.vol.Access(&user, ino, want)
	if err == syscall.EACCES && (!sameUserNamespace(&user) || f.idmapped(&user)) {
		return nil
	}
	return err
}

// neededToOpen returns the permissions that the flags of an OPEN or CREATE need.
func neededToOpen(flags uint32) (want uint16) {
	const forExec = 0x20 // __FMODE_EXEC
	if flags&forExec != 0 {
		return unix.X_OK
	}
	if flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		want |= unix.R_OK
	}
	if flags&(syscall.O_ACCMODE|syscall.O_TRUNC) != 0 {
		want |= unix.W_OK
	}
	return want
}

// member reports whether the thread that asks has a group.
func member(c *volume.Caller, gid uint32) bool {
	identify(c)
	return c.GID == gid || c.PID != 0 && sameUserNamespace(c) && procfs.HasGroup(c.PID, gid)
}

var ownUserNamespace = sync.OnceValue(func() string { return procfs.Current.Namespace("user") })

func sameUserNamespace(c *volume.Caller) bool {
	ours := ownUserNamespace()
	return ours != "" && procfs.Process(c.PID).Namespace("user") == ours
}
