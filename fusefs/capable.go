// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/host/procfs"
	"scoutfs/volume"
)

// capable reports whether the thread that asks has a capability in the
// initial user namespace. FUSE hands over only user, group and thread id, so
// the kernel is asked for the rest. A caller that cannot be looked at has none.
func capable(c *volume.Caller, capability int) bool {
	return capabilitiesOf(c)>>capability&1 != 0
}

// capableProcess is capable, except that a kernel thread has no capabilities. A thread of the NFS
// server shows all of them, whichever user it works for.
func capableProcess(c *volume.Caller, capability int) bool {
	return capable(c, capability) && procfs.AccountOf(c.PID).Process != 0
}

// mayBeCapable is capable, except that a caller outside of the daemon's PID namespace has all
// capabilities unless it is known to be an ordinary user.
func mayBeCapable(c *volume.Caller, capability int) bool {
	if c.PID == 0 {
		return !isOrdinary(c)
	}
	return capable(c, capability)
}

// capabilitiesOf returns a bit for each capability of the thread that asks.
func capabilitiesOf(c *volume.Caller) uint64 { return procfs.Capabilities(c.PID) }

// isOrdinary identifies a caller, and reports whether it is a known user other than root. Only for
// those does the daemon repeat the kernel's checks.
func isOrdinary(c *volume.Caller) bool {
	identify(c)
	return c.UID != 0 && c.UID != unknownID
}

// hasForeignIDs reports whether a caller's ids and capabilities may mean something else to the
// kernel than they do here. The daemon does not refuse what the kernel has allowed such a caller.
func (f *FS) hasForeignIDs(c *volume.Caller) bool { return !sameUserNamespace(c) || f.idmapped(c) }

// kernelKnowsOwner reports whether no other mount can have changed an inode's owner since the
// kernel learned it.
func (f *FS) kernelKnowsOwner(ino format.Ino) bool {
	return f.kernel != nil && !f.kernel.WasInvalidated(ino)
}

// checkOwner refuses what only the owner of an inode may do. The kernel has checked that, but for
// an open file by the owner that it knew, and another mount may have changed the owner since.
func (f *FS) checkOwner(c *volume.Caller, ino format.Ino) error {
	if f.kernelKnowsOwner(ino) || !isOrdinary(c) {
		return nil
	}
	a, err := f.vol.Getattr(c, ino)
	if err != nil || a.UID == c.UID || c.Has(volume.CapFowner) || c.Has(volume.CapChown) || f.hasForeignIDs(c) {
		return err
	}
	return syscall.EPERM
}

// passesSticky is [volume.Caller.Sticky]. It is needed for the same reason as [FS.checkOwner].
func (f *FS) passesSticky(c *volume.Caller, ino format.Ino, owner, dirOwner uint32) bool {
	if f.kernelKnowsOwner(ino) {
		return true
	}
	user := *c
	return !isOrdinary(&user) || user.UID == owner || user.UID == dirOwner || user.Has(volume.CapFowner) ||
		f.hasForeignIDs(&user)
}

// checkAccess repeats the kernel's check for the permissions in want, if the kernel may have made
// it by an old mode or owner.
func (f *FS) checkAccess(c *volume.Caller, ino format.Ino, want uint16) error {
	if !f.vol.KernelMayHaveOldAccess(ino) {
		return nil
	}
	user := *c
	if !isOrdinary(&user) {
		return nil
	}
	user.Member = memberOnce()
	err := f.vol.Access(&user, ino, want)
	if err == syscall.EACCES && f.hasForeignIDs(&user) {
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

// hasGroup is [volume.Caller.HasGroup]. Linux shows groups by the numbers that the reader knows.
func hasGroup(thread int32, gid uint32) bool {
	c := volume.Caller{UID: unknownID, GID: unknownID, PID: thread}
	identify(&c)
	return c.GID == gid || thread != 0 && procfs.HasGroup(thread, gid)
}

var ownUserNamespace = sync.OnceValue(func() string { return procfs.Current.Namespace("user") })

func sameUserNamespace(c *volume.Caller) bool {
	ours := ownUserNamespace()
	return ours != "" && procfs.Process(c.PID).Namespace("user") == ours
}
