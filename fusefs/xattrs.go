// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"strings"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/base/dosattr"
	"scoutfs/format"
	"scoutfs/fusefs/kernelcache"
	"scoutfs/volume"
)

// GetXAttr reads an xattr; an empty dest asks for its size.
func (f *FS) GetXAttr(cancel <-chan struct{}, h *fuse.InHeader, attr string, dest []byte) (uint32, fuse.Status) {
	if f.aclOff(attr) {
		return 0, fuse.ENOTSUP
	}
	c := f.caller(h, cancel)
	if err := f.checkXattr(&c, Ino(h.NodeId), attr, unix.R_OK); err != nil {
		return 0, f.errno(err)
	}
	if attr == dosattr.Name {
		n, err := f.getDOSAttributes(&c, Ino(h.NodeId), dest)
		return uint32(n), f.errno(err)
	}
	if f.opts.Getxattr != nil && strings.HasPrefix(attr, "user.scoutfs.") {
		c := f.caller(h, cancel) // only this one escapes to the heap
		n, err := f.opts.Getxattr(&c, Ino(h.NodeId), attr, dest)
		return uint32(n), f.errno(err)
	}
	var n int
	var err error
	read := func() { n, err = f.vol.Getxattr(&c, Ino(h.NodeId), attr, dest) }
	confirm := func() error { return f.confirm(c, Ino(h.NodeId), &asForRead) }
	if f.inodes == nil || attr != "security.capability" {
		read()
	} else if err := f.inodes.BeforeWrite(Ino(h.NodeId), c.PID, read, confirm); err != nil {
		return 0, f.errno(err)
	}
	return uint32(n), f.errno(err)
}

// ListXAttr lists names; an empty dest asks for their size.
func (f *FS) ListXAttr(cancel <-chan struct{}, h *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	c := f.caller(h, cancel)
	c.Capable = mayBeCapable // a backup by root must not lose the trusted xattrs
	n, err := f.vol.Listxattr(&c, Ino(h.NodeId), dest)
	return uint32(n), f.errno(err)
}

// SetXAttr creates or replaces an xattr.
func (f *FS) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, attr string, data []byte) fuse.Status {
	if f.aclOff(attr) {
		return fuse.ENOTSUP
	}
	c := f.caller(&in.InHeader, cancel)
	if err := f.checkXattrChange(&c, Ino(in.NodeId), attr); err != nil {
		return f.errno(err)
	}
	if strings.HasPrefix(attr, "user.") { // the bound on the xattrs of an inode depends on a capability
		c.Capable = capableProcess
	}
	flags := in.Flags
	if in.SetXAttrFlags&fuse.SETXATTR_ACL_KILL_SGID != 0 {
		flags |= volume.XattrKillSGID
	}
	return f.errno(f.vol.Setxattr(&c, Ino(in.NodeId), name(attr), data, flags))
}

// RemoveXAttr removes an xattr.
func (f *FS) RemoveXAttr(cancel <-chan struct{}, h *fuse.InHeader, attr string) fuse.Status {
	if status, answered := kernelcache.OwnRemovexattr(h.Pid); answered {
		return status
	}
	if f.aclOff(attr) {
		return fuse.ENOTSUP
	}
	c := f.caller(h, cancel)
	if err := f.checkXattrChange(&c, Ino(h.NodeId), attr); err != nil {
		return f.errno(err)
	}
	return f.errno(f.vol.Removexattr(&c, Ino(h.NodeId), attr))
}

// checkXattrChange refuses changes that the kernel has permitted by an old mode or owner.
func (f *FS) checkXattrChange(c *volume.Caller, ino format.Ino, attr string) error {
	if isACL(attr) {
		return f.checkOwner(c, ino)
	}
	return f.checkXattr(c, ino, attr, unix.W_OK)
}

// checkXattr is [FS.checkAccess] for the xattrs that the mode of their file protects.
func (f *FS) checkXattr(c *volume.Caller, ino format.Ino, attr string, want uint16) error {
	if strings.HasPrefix(attr, format.KeyPrefix) && !c.Has(volume.CapSysAdmin) {
		return syscall.EPERM
	}
	if !strings.HasPrefix(attr, "user.") && !strings.HasPrefix(attr, "scoutfs.") {
		return nil
	}
	return f.checkAccess(c, ino, want)
}

func (f *FS) aclOff(attr string) bool { return f.opts.NoACL && isACL(attr) }

func isACL(attr string) bool { return strings.HasPrefix(attr, "system.posix_acl_") }
