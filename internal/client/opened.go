// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// The calls of inode.go for a daemon without INODE_CALL.

const (
	readFlags  = unix.O_RDONLY | unix.O_NOATIME
	writeFlags = unix.O_RDWR | unix.O_NOATIME
)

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
func (m *Mount) withIoctl(ino format.Ino, fn func(f File) error) (Stat, error) {
	st, err := m.openedStat(ino)
	switch {
	case err != nil:
	case st.Type() == unix.S_IFREG:
		err = m.withFile(ino, readFlags|unix.O_DIRECT, fn) // another open waits for direct writes
	case st.Type() == unix.S_IFDIR:
		err = m.withFile(ino, readFlags, fn)
	}
	return st, err
}

func (m *Mount) openedAttrs(ino format.Ino) (Attrs, error) {
	var x format.IocAttrX
	st, err := m.withIoctl(ino, func(f File) (err error) { x, err = f.GetAttrX(m.attrMask); return err })
	if st.Type() == unix.S_IFREG {
		st.Size = int64(x.Size) // this size is of the same moment as the version
	}
	return Attrs{
		Stat: st, Crtime: Time{int64(x.CrtimeSec), int64(x.CrtimeNsec)},
		Online: blockBytes(x.OnlineBlocks), Offline: blockBytes(x.OfflineBlocks),
		MetaSeq: x.MetaSeq, DataSeq: x.DataSeq,
		Version: x.DataVersion, Project: x.ProjectID, Retention: x.Bits&format.IocAttrRetention != 0,
	}, err
}

// IsUserXattr reports whether a name is in the name space in which users can set any number of
// xattrs.
func IsUserXattr(name string) bool { return strings.HasPrefix(name, "user.") }

func (m *Mount) openedXattrs(ino format.Ino, withUser bool, fn func(Xattr) bool) error {
	var names []byte
	_, err := m.withIoctl(ino, func(f File) error {
		for name, err := range f.HiddenXattrs() {
			if err != nil {
				return err
			}
			names = append(append(names, name...), 0)
		}
		return nil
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

func (m *Mount) openedExtents(ino format.Ino, off int64) (list []Extent, err error) {
	err = m.withFile(ino, readFlags|unix.O_DIRECT, func(f File) error {
		page, err := f.getExtents(uint64(off)>>format.SmallShift, make([]format.IocExtent, someExtents))
		for _, e := range page {
			list = append(list, ExtentOf(e.Logical, e.Blocks, format.Blkno(e.Physical), e.Flags))
		}
		return err
	})
	return list, err
}

func (m *Mount) openedRead(ino format.Ino, version uint64, off int64, buf []byte) (n int, err error) {
	err = m.with(ino, readFlags|unix.O_DIRECT, func(fd int) error {
		check := func() error {
			x, err := File{Fd: fd}.GetAttrX(m.attrMask)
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
	err = m.withFile(ino, writeFlags, func(f File) (err error) {
		n, err = f.Stage(version, uint64(off), b)
		return err
	})
	return n, err
}

func (m *Mount) openedStageFrom(a *format.InodeArgs) error {
	return m.withFile(a.From, writeFlags, func(from File) error {
		return m.withFile(a.Ino, writeFlags|unix.O_DIRECT, func(f File) error {
			return f.MoveBlocks(from, format.IocMoveBlocksArgs{
				FromOff: a.Offset, ToOff: a.Offset, Len: a.Length, DataVersion: a.Version,
				Flags: format.IocMoveBlocksStage,
			})
		})
	})
}

func (m *Mount) openedStageHole(a *format.InodeArgs) error {
	return m.withFile(a.Ino, writeFlags|unix.O_DIRECT, func(f File) error {
		// PUNCH_OFFLINE refuses the blocks that an earlier stage has preallocated.
		if err := f.Release(a.Version, a.Offset, a.Length); err != nil {
			return err
		}
		return f.PunchOffline(a.Version, a.Offset, a.Length)
	})
}
