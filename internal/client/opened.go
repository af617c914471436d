// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/ioctl"
)

// The calls of inode.go for a daemon without INODE_CALL.

const (
	readFlags  = unix.O_RDONLY | unix.O_NOATIME
	writeFlags = unix.O_RDWR | unix.O_NOATIME
)

func (m *Mount) attrX(fd int) (format.IocAttrX, error) {
	x := format.IocAttrX{Mask: m.attrMask}
	err := call(fd, format.IocGetAttrX, &x)
	return x, err
}

func statOf(st *unix.Stat_t) Stat {
	return Stat{
		Ino: format.Ino(st.Ino), Mode: st.Mode, Nlink: uint32(st.Nlink), UID: st.Uid, GID: st.Gid, Rdev: st.Rdev,
		Size: st.Size, Allocated: blockBytes(uint64(st.Blocks) / (format.SmallSize / 512)),
		Atime: Time{st.Atim.Sec, st.Atim.Nsec}, Mtime: Time{st.Mtim.Sec, st.Mtim.Nsec},
		Ctime: Time{st.Ctim.Sec, st.Ctim.Nsec},
	}
}

func (m *Mount) openedStat(ino format.Ino) (Stat, error) {
	var st unix.Stat_t
	err := m.with(ino, unix.O_PATH, func(fd int) error { return unix.Fstat(fd, &st) })
	return statOf(&st), err
}

// withIoctl opens a file or a directory for an ioctl, and does nothing for other inodes.
func (m *Mount) withIoctl(ino format.Ino, fn func(fd int) error) (Stat, error) {
	st, err := m.openedStat(ino)
	switch {
	case err != nil:
	case st.Type() == unix.S_IFREG:
		err = m.with(ino, readFlags|unix.O_DIRECT, fn) // another open waits for direct writes
	case st.Type() == unix.S_IFDIR:
		err = m.with(ino, readFlags, fn)
	}
	return st, err
}

func (m *Mount) openedAttrs(ino format.Ino) (Attrs, error) {
	var x format.IocAttrX
	st, err := m.withIoctl(ino, func(fd int) (err error) { x, err = m.attrX(fd); return err })
	if st.Type() == unix.S_IFREG {
		st.Size = int64(x.Size) // of the same moment as the version
	}
	return Attrs{
		Stat: st, Crtime: Time{int64(x.CrtimeSec), int64(x.CrtimeNsec)},
		Online: blockBytes(x.OnlineBlocks), Offline: blockBytes(x.OfflineBlocks), MetaSeq: x.MetaSeq, DataSeq: x.DataSeq,
		Version: x.DataVersion, Project: x.ProjectID, Retention: x.Bits&format.IocAttrRetention != 0,
	}, err
}

// IsUserXattr reports whether a name is in the name space in which users can set any number of xattrs.
func IsUserXattr(name string) bool { return strings.HasPrefix(name, "user.") }

func (m *Mount) openedXattrs(ino format.Ino, withUser bool, fn func(Xattr) bool) error {
	var names []byte
	_, err := m.withIoctl(ino, func(fd int) error {
		buf := make([]byte, 4096)
		for arg := (format.IocListxattrHiddenArgs{BufBytes: uint32(len(buf))}); ; {
			b, err := ioctl.WithArray(fd, format.IocListxattrHidden, &arg, &arg.BufPtr, buf)
			if len(b) == 0 {
				return err
			}
			names = append(names, b...)
		}
	})
	if err != nil {
		return err
	}
	return m.withPath(ino, func(path string) error {
		visible, err := sized(func(b []byte) (int, error) { return unix.Listxattr(path, b) })
		if err != nil && (withUser || err != unix.E2BIG) {
			return err
		}
		for name := range strings.FieldsFuncSeq(string(names)+string(visible), func(r rune) bool { return r == 0 }) {
			if !withUser && IsUserXattr(name) {
				continue
			}
			value, err := getXattr(path, name)
			if err == nil {
				withUser = fn(Xattr{name, value}) && withUser
			} else if err != unix.ENODATA && err != unix.EOPNOTSUPP {
				return err
			}
		}
		return nil
	})
}

func (m *Mount) openedExtents(ino format.Ino, off int64, buf []byte) (n int, err error) {
	err = m.with(ino, readFlags|unix.O_DIRECT, func(fd int) error {
		room := len(buf) / format.Size[format.IocExtent]()
		arg := format.IocGetExtentsArgs{Iblock: uint64(off) >> format.SmallShift, NrExtents: uint64(room)}
		list, err := ioctl.WithArray(fd, format.IocGetExtents, &arg, &arg.ExtentsPtr, buf)
		n = len(list)
		return err
	})
	return n, err
}

func (m *Mount) openedRead(ino format.Ino, version uint64, off int64, buf []byte) (n int, err error) {
	err = m.with(ino, readFlags|unix.O_DIRECT, func(fd int) error {
		check := func() error {
			x, err := m.attrX(fd)
			if err == nil && (x.OfflineBlocks > 0 || version != 0 && x.DataVersion != version) {
				err = unix.ESTALE
			}
			return err
		}
		if err := check(); err != nil { // the read would wait for a recall
			return err
		}
		if n, err = unix.Pread(fd, buf, off); err != nil {
			return err
		}
		return check()
	})
	return max(n, 0), err
}

func (m *Mount) openedStage(ino format.Ino, version uint64, off int64, b []byte) (n int, err error) {
	err = m.with(ino, writeFlags, func(fd int) error {
		arg := format.IocStageArgs{DataVersion: version, Offset: uint64(off), Length: int32(len(b))}
		done, err := ioctl.WithArray(fd, format.IocStage, &arg, &arg.BufPtr, b)
		n = len(done)
		return err
	})
	return n, err
}

func (m *Mount) openedStageFrom(a *ioctl.InodeArgs) error {
	return m.with(a.From, writeFlags, func(from int) error {
		return m.with(a.Ino, writeFlags|unix.O_DIRECT, func(fd int) error {
			return call(fd, format.IocMoveBlocks, &format.IocMoveBlocksArgs{
				FromFd: uint64(from), FromOff: a.Offset, ToOff: a.Offset, Len: a.Length, DataVersion: a.Version,
				Flags: format.IocMoveBlocksStage,
			})
		})
	})
}

func (m *Mount) openedStageHole(a *ioctl.InodeArgs) error {
	return m.with(a.Ino, writeFlags|unix.O_DIRECT, func(fd int) error {
		// PUNCH_OFFLINE refuses the blocks that an earlier stage has preallocated.
		release := format.IocReleaseArgs{Offset: a.Offset, Length: a.Length, DataVersion: a.Version}
		if err := call(fd, format.IocRelease, &release); err != nil {
			return err
		}
		return call(fd, format.IocPunchOffline, &format.IocPunchOfflineArgs{Offset: a.Offset, Len: a.Length,
			DataVersion: a.Version})
	})
}
