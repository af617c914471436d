// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
	"scoutfs/volume"
)

// Since mounts of the volume can be idmapped, the kernel sends user and group only in requests
// that create an inode: they are the ids of the new inode. It has checked all other
// requests against modes and ACLs. The checks that remain for the daemon read the ids from /proc.

// unknownID stands for a user or group that the kernel did not tell. No inode belongs to it.
const unknownID = ^uint32(0)

// identify fills in the ids of a caller that the kernel did not tell. They stay unknown if
// the caller cannot be looked at.
func identify(c *volume.Caller) {
	if c.UID != unknownID || c.PID == 0 {
		return
	}
	if uid, gid, err := credentialsOf(int(c.PID)); err == nil {
		c.UID, c.GID = uid, gid
		return
	}
	if uid, gid, err := procfs.FileIDs(c.PID); err == nil {
		c.UID, c.GID = uid, gid
		return
	}
	c.GID = unknownID
}

// idmapped reports whether the caller sees an idmapped mount of this file system. Its
// ids then say nothing about inodes: a request does not tell which mount it came through.
func (f *FS) idmapped(c *volume.Caller) bool {
	dev := f.kernel.Device()
	return slices.ContainsFunc(mountsOf(c), func(m procfs.Mount) bool {
		return m.Dev == dev && hasOption(m.Options, "idmapped")
	})
}

// identifyForAccess prepares a caller for checks of an inode's mode and ACL. One that may
// use an idmapped mount gets what every user gets.
func (f *FS) identifyForAccess(c *volume.Caller) {
	c.Member = memberOnce()
	if c.UID != unknownID {
		return
	}
	identify(c)
	if f.idmapped(c) {
		c.UID, c.GID, c.Member = unknownID, unknownID, nil
	}
}

// memberOnce is [member] for one request. It reads the groups only once: an ACL can have thousands
// of entries and a caller 65536 groups, and the check holds locks that other users need.
func memberOnce() func(*volume.Caller, uint32) bool {
	var groups []uint32
	isRead := false
	return func(c *volume.Caller, gid uint32) bool {
		if !isRead && c.PID != 0 && sameUserNamespace(c) {
			groups = procfs.Groups(c.PID)
		}
		isRead = true
		_, found := slices.BinarySearch(groups, gid)
		return found || c.GID == gid
	}
}

// mayRead fails with EACCES unless the caller has read permission for the file of an ioctl.
func (r *request) mayRead() error {
	c := &r.caller
	if c.Has(volume.CapDacReadSearch) {
		return nil
	}
	r.f.identifyForAccess(c)
	if c.UID == unknownID && r.flags&syscall.O_ACCMODE != syscall.O_WRONLY {
		return nil // only the kernel knows the caller's ids, and it has checked them for the open
	}
	return r.f.vol.Access(c, r.ino, unix.R_OK)
}
