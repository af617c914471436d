// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package trees

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"scoutfs/base/dosattr"
	"scoutfs/client"
	"scoutfs/format/treecall"
)

// Keep is a set of attributes that a copy gets from its original.
type Keep uint

// The attributes.
const (
	KeepMode   Keep = 1 << iota // the mode whatever the umask is, and the ACLs
	KeepNoACL                   // the absence of ACLs, although the target's directory passes some on
	KeepOwner                   // the owner and the group, as far as the user may give files away
	KeepTimes                   // the times of the last access and the last modification
	KeepLinks                   // hard links
	KeepXattrs                  // the xattrs that the user may set, and that the target supports
	NeedOwner                   // an owner that cannot be set is a failure
	NeedXattrs                  // an xattr that cannot be set is a failure

	KeepAll = KeepMode | KeepNoACL | KeepOwner | KeepTimes | KeepLinks | KeepXattrs
)

const (
	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default"
)

type xattr struct {
	name  string
	value []byte
}

func (x xattr) isACL() bool { return x.name == accessACL || x.name == defaultACL }

func (k Keep) covers(x xattr) bool {
	if x.isACL() {
		return k&KeepMode != 0
	}
	return k&KeepXattrs != 0
}

// attributes describes an inode.
type attributes struct {
	id                    inodeID
	mode, uid, gid, nlink uint32
	rdev                  uint64
	size                  int64
	atime, mtime          unix.Timespec
	isSparse              bool
	xattrs                []xattr
}

func (a *attributes) kind() uint32    { return a.mode & unix.S_IFMT }
func (a *attributes) isDir() bool     { return a.kind() == unix.S_IFDIR }
func (a *attributes) isRegular() bool { return a.kind() == unix.S_IFREG }
func (a *attributes) isSymlink() bool { return a.kind() == unix.S_IFLNK }
func (a *attributes) hasLinks() bool  { return a.nlink > 1 && !a.isDir() }

// stat returns the attributes of a descriptor, without the xattrs.
func stat(fd int) (attributes, error) { return statAt(fd, "", unix.AT_EMPTY_PATH) }

func statAt(dir int, name string, flags int) (attributes, error) {
	var st unix.Stat_t
	err := unix.Fstatat(dir, name, &st, flags)
	return attributes{
		id: inodeID{st.Dev, st.Ino}, mode: st.Mode, uid: st.Uid, gid: st.Gid, nlink: uint32(st.Nlink), rdev: st.Rdev,
		size: st.Size, atime: st.Atim, mtime: st.Mtim, isSparse: st.Blocks < st.Size/512,
	}, err
}

// attributesOf converts the result of a tree call.
func attributesOf(dev uint64, t *treecall.Entry) attributes {
	s := client.AttrsOf(t.Ino, &t.Item)
	a := attributes{
		id: inodeID{dev, uint64(t.Ino)}, mode: s.Mode, uid: s.UID, gid: s.GID, nlink: s.Nlink, rdev: s.Rdev,
		size: s.Size, isSparse: s.Allocated < s.Size,
		atime: unix.Timespec{Sec: s.Atime[0], Nsec: s.Atime[1]},
		mtime: unix.Timespec{Sec: s.Mtime[0], Nsec: s.Mtime[1]},
	}
	for name, value := range t.Xattrs.All() {
		a.xattrs = append(a.xattrs, xattr{name, value})
	}
	return a
}

// xattrBuffers have the greatest size of a value and of a list of names.
var xattrBuffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// describe is [stat] with the xattrs that keep covers and that the user can read.
func describe(fd int, keep Keep) (attributes, error) {
	a, err := stat(fd)
	if err != nil || keep&(KeepMode|KeepXattrs) == 0 {
		return a, err
	}
	buf := xattrBuffers.Get().(*[64 << 10]byte)
	defer xattrBuffers.Put(buf)
	names, err := readXattr(buf[:], func(b []byte) (int, error) {
		if n, err := unix.Flistxattr(fd, b); err != unix.EBADF {
			return n, err
		}
		return unix.Listxattr(procPath(fd), b)
	})
	if err != nil {
		return a, except(err, unix.ENOTSUP)
	}
	for name := range strings.FieldsFuncSeq(string(names), func(r rune) bool { return r == 0 }) {
		if !keep.covers(xattr{name: name}) {
			continue
		}
		value, err := readXattr(buf[:], func(b []byte) (int, error) { return unix.Getxattr(procPath(fd), name, b) })
		if err == nil {
			a.xattrs = append(a.xattrs, xattr{name, dosattr.Stored(name, bytes.Clone(value))})
		} else if except(err, unix.ENODATA, unix.EACCES, unix.ENOTSUP) != nil {
			return a, err
		}
	}
	return a, nil
}

// readXattr tries a part of the buffer first, since the kernel allocates as much as it is offered.
func readXattr(buf []byte, call func([]byte) (int, error)) ([]byte, error) {
	n, err := call(buf[:2<<10])
	if err == unix.ERANGE {
		n, err = call(buf)
	}
	return buf[:max(n, 0)], err
}

// except returns err, unless it is among the harmless ones.
func except(err error, harmless ...error) error {
	if slices.Contains(harmless, err) {
		return nil
	}
	return err
}

// inode is an open inode of the target.
type inode struct {
	fd        int
	now       attributes // the owner and the mode, if they are known
	lacksACLs bool       // it is known to have none
}

// apply gives an inode the attributes of a that are in keep. It returns the first failure.
func (s *treeSink) apply(in *inode, path string, a *attributes, keep Keep) (first error) {
	note := func(what string, err error) {
		if first == nil && err != nil {
			first = s.cannot("set the "+what+" of", path, err)
		}
	}
	fd, now := in.fd, in.now
	in.now = attributes{}
	if now.mode == 0 {
		var err error
		now, err = stat(fd)
		note("attributes", err)
	}
	if keep&KeepTimes != 0 {
		note("times", unix.UtimesNanoAt(fd, "", []unix.Timespec{a.atime, a.mtime}, unix.AT_EMPTY_PATH))
	}
	if first != nil {
		return first
	}
	mode := a.mode
	if keep&KeepOwner != 0 && (now.uid != a.uid || now.gid != a.gid) {
		err := unix.Fchownat(fd, "", int(a.uid), int(a.gid), unix.AT_EMPTY_PATH)
		if err != nil {
			mode &^= 0o7000
		}
		if keep&NeedOwner == 0 && (err == unix.EPERM || err == unix.EINVAL) {
			_ = unix.Fchownat(fd, "", -1, int(a.gid), unix.AT_EMPTY_PATH) // the group may be refused too
			err = nil
		}
		note("owner", err)
	}
	note("xattrs", s.setXattrs(fd, path, a.xattrs, now.mode, keep))
	if keep&KeepMode == 0 || a.isSymlink() {
		return first
	}
	if in.lacksACLs {
		keep &^= KeepNoACL
	}
	setsACL := slices.ContainsFunc(a.xattrs, xattr.isACL)
	in.lacksACLs = in.lacksACLs && !setsACL
	note("ACL", setACL(fd, a, accessACL, keep))
	if a.isDir() {
		note("default ACL", setACL(fd, a, defaultACL, keep))
	}
	mode = s.finalMode(mode, now.mode)
	if mode != now.mode || mode&0o6000 != 0 || setsACL { // a chown clears these bits, and an ACL sets the others
		note("mode", chmod(fd, mode))
	}
	return first
}

func chmod(fd int, mode uint32) error {
	if err := unix.Fchmod(fd, mode&0o7777); err != unix.EBADF {
		return err
	}
	return unix.Chmod(procPath(fd), mode&0o7777)
}

// setXattrs sets the xattrs other than ACLs, on an inode that has that mode.
func (s *treeSink) setXattrs(fd int, path string, list []xattr, mode uint32, keep Keep) error {
	mayLend := mode&0o200 == 0 && (s.isTar || mode&unix.S_IFMT == unix.S_IFREG) // the permission to write
	for _, x := range list {
		if x.isACL() || !keep.covers(x) {
			continue
		}
		err := unix.Setxattr(procPath(fd), x.name, x.value, 0)
		if err == unix.EACCES && mayLend && chmod(fd, mode|0o200) == nil {
			err = cmp.Or(unix.Setxattr(procPath(fd), x.name, x.value, 0), chmod(fd, mode))
		}
		if err != nil && keep&NeedXattrs != 0 {
			return err
		}
		if except(err, unix.ENOTSUP, unix.EPERM, unix.EACCES) != nil {
			s.Warn(s.cannot("set the xattr "+x.name+" of", path, err))
		} else if err != nil {
			s.lost.add(x.name)
		}
	}
	return nil
}

func setACL(fd int, a *attributes, name string, keep Keep) error {
	if i := slices.IndexFunc(a.xattrs, func(x xattr) bool { return x.name == name }); i >= 0 {
		return unix.Setxattr(procPath(fd), name, a.xattrs[i].value, 0)
	}
	if keep&KeepNoACL == 0 {
		return nil
	}
	_, err := unix.Fgetxattr(fd, name, nil)
	if err == unix.EBADF {
		_, err = unix.Getxattr(procPath(fd), name, nil)
	}
	if err == nil {
		err = unix.Removexattr(procPath(fd), name)
	}
	return except(err, unix.ENODATA, unix.ENOTSUP)
}
