// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/binary"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// File is an open file or directory of a mount, with one method for each ioctl that this project
// calls (doc/reference/ioctls.md). The methods return the errno of the ioctl as it is:
// ENOTTY says that the file is of another file system. Those in lists.go make as many calls as a
// list needs.
type File struct {
	Fd int
	// Kernel answers the ioctls instead of the real kernel, unless it is nil. Tests set it.
	Kernel func(nr format.IoctlNr, arg []byte) (int, error)
}

// StatMore returns the sequence numbers, the data version and the block counts of the file.
func (f File) StatMore() (s format.IocStatMoreResult, err error) {
	err = call(f, format.IocStatMore, &s)
	return s, err
}

// StatfsMore returns the identity and the sizes of the volume.
func (f File) StatfsMore() (s format.IocStatfsMoreResult, err error) {
	err = call(f, format.IocStatfsMore, &s)
	return s, err
}

// GetAttrX returns the attributes that have a bit in mask.
func (f File) GetAttrX(mask uint64) (format.IocAttrX, error) {
	x := format.IocAttrX{Mask: mask}
	err := call(f, format.IocGetAttrX, &x)
	return x, err
}

// SetAttrX sets the attributes that have a bit in x.Mask.
func (f File) SetAttrX(x format.IocAttrX) error { return call(f, format.IocSetAttrX, &x) }

// SetattrMore gives a file that has had no data the attributes of an archived file.
func (f File) SetattrMore(a format.IocSetattrMoreArgs) error {
	return call(f, format.IocSetattrMore, &a)
}

// Release takes n bytes offline. It fails with ESTALE if the file has another data version.
func (f File) Release(version, off, n uint64) error {
	return call(f, format.IocRelease, &format.IocReleaseArgs{Offset: off, Length: n, DataVersion: version})
}

// PunchOffline turns n offline bytes into a hole.
func (f File) PunchOffline(version, off, n uint64) error {
	return call(f, format.IocPunchOffline, &format.IocPunchOfflineArgs{Offset: off, Len: n, DataVersion: version})
}

// Stage writes b to an offline range, and returns how many bytes it has written.
func (f File) Stage(version, off uint64, b []byte) (int, error) {
	arg := format.IocStageArgs{DataVersion: version, Offset: off, Length: int32(len(b))}
	done, err := withArray(f, format.IocStage, &arg, &arg.BufPtr, b)
	return len(done), err
}

// stagePiece is how many bytes [File.StageAll] reads and stages at once.
const stagePiece = 1 << 20

// StageError says that the volume has not taken a piece of [File.StageAll].
type StageError struct {
	Offset       uint64
	Staged, Size int   // bytes of the piece
	Err          error // the error of the ioctl; nil if the volume has taken only a part
}

// Error implements [error].
func (e *StageError) Error() string {
	return fmt.Sprintf("staged %d of %d bytes at offset %d: %v", e.Staged, e.Size, e.Offset, e.Err)
}

// StageAll reads n bytes from a copy and stages them. It calls progress after each piece. The error
// is a [*StageError] unless the copy cannot be read.
func (f File) StageAll(from io.Reader, version, off, n uint64, progress func(done uint64)) error {
	buf := make([]byte, min(n, stagePiece))
	for done := uint64(0); done < n; {
		piece := buf[:min(n-done, stagePiece)]
		if _, err := io.ReadFull(from, piece); err != nil {
			return fmt.Errorf("the archived copy ends after %d bytes of %d, or cannot be read: %w: %w",
				done, n, err, unix.EIO)
		}
		staged, err := f.Stage(version, off+done, piece)
		if err != nil || staged != len(piece) {
			return &StageError{Offset: off + done, Staged: staged, Size: len(piece), Err: err}
		}
		done += uint64(staged)
		progress(done)
	}
	return nil
}

// MoveBlocks moves blocks of another file into this one. It sets a.FromFd.
func (f File) MoveBlocks(from File, a format.IocMoveBlocksArgs) error {
	a.FromFd = uint64(from.Fd)
	return call(f, format.IocMoveBlocks, &a)
}

// DataWaitErr gives an error to applications of this mount that wait for offline data, and returns
// how many there were.
func (f File) DataWaitErr(a format.IocDataWaitErrArgs) (int, error) {
	return f.ioctl(format.IocDataWaitErr, format.Bytes(&a))
}

// ResizeDevices makes the volume use more of its devices.
func (f File) ResizeDevices(r format.NetResize) error { return call(f, format.IocResizeDevices, &r) }

// AddQuotaRule adds a rule. It fails with EEXIST if the volume has the rule already.
func (f File) AddQuotaRule(r format.QuotaRule) error { return call(f, format.IocAddQuotaRule, &r) }

// DelQuotaRule deletes the rule that equals r. It fails with ENOENT if there is none.
func (f File) DelQuotaRule(r format.QuotaRule) error { return call(f, format.IocDelQuotaRule, &r) }

// AllocDetail returns all allocators of the volume.
func (f File) AllocDetail() ([]format.IocAllocDetailEntry, error) {
	for room := uint64(256); ; room *= 4 {
		arg := format.IocAllocDetailArgs{EntriesNr: room}
		list, err := withArray(f, format.IocAllocDetail, &arg, &arg.EntriesPtr,
			make([]format.IocAllocDetailEntry, room))
		if err != unix.EOVERFLOW {
			return list, err
		}
	}
}

// FreeBlocks sums the allocators of a volume. The reserved metadata blocks do not count as free.
// See doc/reference/interfaces.md#scoutfs-df.
func FreeBlocks(s *format.IocStatfsMoreResult, allocators []format.IocAllocDetailEntry) (meta, data uint64) {
	for _, e := range allocators {
		if e.Bits&format.IocAllocMeta != 0 {
			meta += e.Blocks
		} else {
			data += e.Blocks
		}
	}
	return meta - min(meta, s.ReservedMetaBlocks), data
}

// AllocatedInos returns up to n numbers of inodes, from first on and within its lock group.
func (f File) AllocatedInos(first format.Ino, n int) ([]format.Ino, error) {
	arg := format.IocGetAllocatedInosArgs{StartIno: first, InosBytes: 8 * uint64(n)}
	return withArray(f, format.IocGetAllocatedInos, &arg, &arg.InosPtr, make([]format.Ino, n))
}

// StatInode returns the attributes of another inode of the volume, but not of the root. It fails
// with ESTALE if there is no such inode.
func (f File) StatInode(ino format.Ino) (Stat, error) {
	fd, err := f.openInode(ino, unix.O_PATH)
	if err != nil {
		return Stat{}, err
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	return statOf(&st), err
}

// openInode opens any inode but the root by its number. See
// doc/reference/interfaces.md#open-by-inode-number.
func (f File) openInode(ino format.Ino, flags int) (int, error) {
	const inodeHandle = 0x81
	var handle [16]byte
	binary.LittleEndian.PutUint64(handle[:], uint64(ino))
	for {
		fd, err := unix.OpenByHandleAt(f.Fd, unix.NewFileHandle(inodeHandle, handle[:]), flags|unix.O_CLOEXEC)
		if err != unix.EINTR {
			return fd, err
		}
	}
}
