// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// Time is seconds and nanoseconds since 1970.
type Time = [2]int64

// Stat has what stat(2) says of an inode.
type Stat struct {
	Ino                   format.Ino
	Mode, Nlink, UID, GID uint32
	Rdev                  uint64
	Size                  int64
	Allocated             int64 // bytes, online and offline
	Atime, Mtime, Ctime   Time
}

// Type returns the type bits of the mode.
func (s *Stat) Type() uint32 { return s.Mode & syscall.S_IFMT }

// Modified returns mtime.
func (s *Stat) Modified() time.Time { return time.Unix(s.Mtime[0], s.Mtime[1]) }

// Attrs has all attributes of an inode. Beyond Stat they are valid for files and directories.
type Attrs struct {
	Stat
	Crtime           Time
	Online, Offline  int64 // bytes
	MetaSeq, DataSeq uint64
	Version          uint64 // the data version
	Project          uint64
	Retention        bool
}

// AttrsOf converts the item of an inode.
func AttrsOf(ino format.Ino, in *format.Inode) Attrs {
	at := func(t format.Timespec) Time { return Time{int64(t.Sec), int64(t.Nsec)} }
	return Attrs{
		Ino: ino, Mode: in.Mode, Nlink: in.Nlink, UID: in.UID, GID: in.GID,
		Rdev: unix.Mkdev(in.Rdev>>20, in.Rdev&0xfffff),
		Size: int64(in.Size), Allocated: blockBytes(in.OnlineBlocks + in.OfflineBlocks),
		Atime: at(in.Atime), Mtime: at(in.Mtime), Ctime: at(in.Ctime),
		Crtime: at(in.Crtime), Online: blockBytes(in.OnlineBlocks), Offline: blockBytes(in.OfflineBlocks),
		MetaSeq: in.MetaSeq, DataSeq: in.DataSeq, Version: in.DataVersion, Project: in.Proj,
		Retention: in.Flags&format.InodeRetention != 0,
	}
}

// blockBytes converts blocks of a file to bytes. The last block of the largest file ends at 2^63.
func blockBytes(n uint64) int64 {
	if n >= 1<<(63-format.SmallShift) {
		return 1<<63 - 1
	}
	return int64(n) << format.SmallShift
}

// Name is an entry that leads to an inode.
type Name struct {
	Dir  format.Ino
	Pos  uint64 // the position in the directory; each new entry gets a greater one
	Name string
}

// DirEntry is an entry of a directory.
type DirEntry struct {
	Name string
	Ino  format.Ino
	Type uint32 // the type bits of a mode
}

// Xattr is an extended attribute or an ACL.
type Xattr struct {
	Name  string
	Value []byte
}

// Extent is a range of a file that is not a hole.
type Extent struct {
	Off, End  int64 // bytes; End may lie behind the end of the file
	DeviceOff int64 // where its blocks start on the data device, if it has any
	Offline   bool
	Unwritten bool // it is allocated and reads as zeros
}

// ExtentOf converts an extent of blocks.
func ExtentOf(iblock, blocks uint64, blkno format.Blkno, flags uint8) Extent {
	offline := flags&format.ExtentOffline != 0
	return Extent{
		Off: blockBytes(iblock), End: blockBytes(iblock + blocks), DeviceOff: blockBytes(uint64(blkno)),
		Offline: offline, Unwritten: !offline && flags&format.ExtentUnwritten != 0,
	}
}

// Space describes the data device as of the last commit.
type Space struct {
	Used, Total int64 // bytes
}
