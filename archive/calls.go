// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/format"
	"scoutfs/internal/ioctl"
)

// mount is the open root directory of a mount.
type mount struct {
	fd       int
	dir      string
	fsid     uint64
	attrMask uint64 // the attributes that the format version has
}

// openMount opens the mount that has the path, or its nearest ancestor that exists.
func openMount(path string) (*mount, error) {
	dir, err := resolve(path)
	if err != nil {
		return nil, err
	}
	for ; ; dir = filepath.Dir(dir) {
		var st unix.Stat_t
		err := unix.Stat(dir, &st)
		if err != nil && err != unix.ENOENT && err != unix.ENOTDIR {
			return nil, fmt.Errorf("%s: %w", dir, err)
		}
		if err == nil && st.Ino == uint64(format.RootIno) || dir == "/" {
			break
		}
	}
	m := &mount{dir: dir, attrMask: format.IocAttrAll}
	if m.fd, err = unix.Open(dir, unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	s, err := m.statfs()
	if err != nil {
		unix.Close(m.fd)
		return nil, fmt.Errorf("'%s' is not in a mount of a whole ScoutFS volume: %w", path, err)
	}
	if _, err := m.attrs(m.fd); err == unix.EOPNOTSUPP {
		m.attrMask &^= format.IocAttrBits | format.IocAttrProjectID
	}
	m.fsid = s.Fsid
	return m, nil
}

// resolve returns an absolute path without symbolic links. Its end need not exist.
func resolve(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	real, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		real, err = resolve(filepath.Dir(path))
		real = filepath.Join(real, filepath.Base(path))
	}
	return real, err
}

// relative returns a path as entries have it.
func (m *mount) relative(path string) (string, error) {
	real, err := resolve(path)
	if err != nil {
		return "", err
	}
	if rel, _ := filepath.Rel(m.dir, real); filepath.IsLocal(rel) {
		return rel, nil
	}
	return "", fmt.Errorf("'%s' is not below %s: %w", path, m.dir, unix.EXDEV)
}

func call[A format.Fixed](fd int, nr format.IoctlNr, arg *A) error {
	_, err := ioctl.Do(fd, nr, format.Bytes(arg))
	return err
}

func (m *mount) statfs() (s format.IocStatfsMoreResult, err error) {
	err = call(m.fd, format.IocStatfsMore, &s)
	return s, err
}

// space returns the bytes of the data device as of the last commit.
func (m *mount) space() (used, total int64, _ error) {
	s, err := m.statfs()
	if err != nil {
		return 0, 0, err
	}
	for room := uint64(256); ; room *= 4 {
		arg := format.IocAllocDetailArgs{EntriesNr: room}
		list, err := ioctl.WithArray(m.fd, format.IocAllocDetail, &arg, &arg.EntriesPtr, make([]format.IocAllocDetailEntry, room))
		if err == unix.EOVERFLOW {
			continue
		}
		blocks := s.TotalDataBlocks
		for _, e := range list {
			if e.Bits&format.IocAllocMeta == 0 {
				blocks -= min(blocks, e.Blocks)
			}
		}
		return int64(blocks) << format.SmallShift, int64(s.TotalDataBlocks) << format.SmallShift, err
	}
}

// commit makes all changes of this mount durable.
func (m *mount) commit() error { return os.NewSyscallError("fsync of "+m.dir, unix.Fsync(m.fd)) }

func (m *mount) open(ino format.Ino, flags int) (int, error) {
	if ino == format.RootIno {
		return unix.Openat(m.fd, ".", flags|unix.O_CLOEXEC, 0)
	}
	return ioctl.OpenInode(m.fd, ino, flags)
}

// with calls fn with an open inode. The error is ESTALE if there is no such inode.
func (m *mount) with(ino format.Ino, flags int, fn func(fd int) error) error {
	fd, err := m.open(ino, flags)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return fn(fd)
}

// pathOf names an open inode for calls that refuse descriptors with O_PATH. These cost the mount no open and close.
func pathOf(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

func (m *mount) attrs(fd int) (format.IocAttrX, error) {
	x := format.IocAttrX{Mask: m.attrMask}
	err := call(fd, format.IocGetAttrX, &x)
	return x, err
}

// changed returns up to n entries of the meta_seq index, from first on and up to the sequence number last.
func (m *mount) changed(first format.IocWalkEntry, last uint64, n int) ([]format.IocWalkEntry, error) {
	arg := format.IocWalkInodesArgs{First: first, Last: format.IocWalkEntry{Major: last, Ino: math.MaxUint64}, NrEntries: uint32(n)}
	return ioctl.WithArray(m.fd, format.IocWalkInodes, &arg, &arg.EntriesPtr, make([]format.IocWalkEntry, n))
}

// allocated returns the inodes of the group that starts with first.
func (m *mount) allocated(first format.Ino) (all []format.Ino, _ error) {
	for next := first; next < first+format.LockGroup; next = all[len(all)-1] + 1 {
		arg := format.IocGetAllocatedInosArgs{StartIno: next, InosBytes: 8 * format.LockGroup}
		list, err := ioctl.WithArray(m.fd, format.IocGetAllocatedInos, &arg, &arg.InosPtr, make([]format.Ino, format.LockGroup))
		if len(list) == 0 {
			return all, err
		}
		all = append(all, list...)
	}
	return all, nil
}

// search calls fn with batches of the inodes that had an xattr at the last commit.
func (m *mount) search(name string, fn func([]format.Ino) error) error {
	var pin runtime.Pinner
	defer pin.Unpin()
	buf := make([]format.Ino, 1<<16)
	arg := format.IocSearchXattrsArgs{LastIno: math.MaxUint64, NamePtr: ioctl.Address(&pin, []byte(name)), NameBytes: uint16(len(name)), NrInodes: uint64(len(buf))}
	for arg.OutputFlags&format.IocSearchXattrsEnd == 0 {
		list, err := ioctl.WithArray(m.fd, format.IocSearchXattrs, &arg, &arg.InodesPtr, buf)
		if len(list) == 0 {
			return err
		}
		arg.NextIno = list[len(list)-1] + 1
		if err := fn(list); err != nil {
			return err
		}
	}
	return nil
}

// links returns up to n names of an inode. buf is scratch memory of 64 KiB.
func (m *mount) links(ino format.Ino, n int, buf []byte) (list []container.Link, _ error) {
	arg := format.IocInoPathArgs{Ino: ino, ResultBytes: math.MaxUint16}
	for len(list) < n {
		var l container.Link
		_, err := ioctl.WithArray(m.fd, format.IocInoPath, &arg, &arg.ResultPtr, buf)
		if err == nil {
			r, _ := format.Load[format.IocInoPathResult](buf)
			l, arg.DirPos = container.Link{Dir: r.DirIno, Path: container.Name(buf[format.Size[format.IocInoPathResult]():][:r.PathBytes-1])}, r.DirPos
		} else if err == unix.ENAMETOOLONG {
			l, arg.DirPos, err = m.deepLink(ino, arg.DirIno, arg.DirPos)
		}
		if err != nil {
			return list, ignore(err, unix.ENOENT)
		}
		list, arg.DirIno, arg.DirPos = append(list, l), l.Dir, arg.DirPos+1
	}
	return list, nil
}

// deepLink returns the next name of an inode, and its position, for a path of more than 64 KiB. The result has a path in
// lostDir instead. A restore goes by the directory, so it finds the real place.
func (m *mount) deepLink(ino, dir format.Ino, pos uint64) (container.Link, uint64, error) {
	var pin runtime.Pinner
	defer pin.Unpin()
	buf := make([]byte, 512)
	arg := format.IocGetReferringArgs{Ino: ino, DirIno: dir, DirPos: pos, EntriesPtr: ioctl.Address(&pin, buf), EntriesBytes: uint64(len(buf))}
	if n, err := ioctl.Do(m.fd, format.IocGetReferringEntries, format.Bytes(&arg)); err != nil || n == 0 {
		return container.Link{}, 0, cmp.Or(err, error(unix.ENOENT))
	}
	e, _ := format.Load[format.IocReferringEntry](buf)
	return container.Link{Dir: e.DirIno, Path: container.Name(fmt.Sprintf("%s/%d/%s", lostDir, e.DirIno, buf[format.IocReferringNameOff:][:e.NameLen]))}, e.DirPos, nil
}

// hiddenXattrs returns the names of an open inode's hidden xattrs, each with a NUL.
func hiddenXattrs(fd int, buf []byte) (names string, _ error) {
	for arg := (format.IocListxattrHiddenArgs{BufBytes: uint32(len(buf))}); ; {
		b, err := ioctl.WithArray(fd, format.IocListxattrHidden, &arg, &arg.BufPtr, buf)
		if len(b) == 0 {
			return names, err
		}
		names += string(b)
	}
}

// waiting returns the inodes for whose data programs of this mount wait.
func (m *mount) waiting() (inos []format.Ino, _ error) {
	buf := make([]format.IocDataWaitingEntry, 256)
	for arg := (format.IocDataWaitingArgs{EntsNr: uint16(len(buf))}); ; {
		list, err := ioctl.WithArray(m.fd, format.IocDataWaiting, &arg, &arg.EntsPtr, buf)
		if len(list) == 0 {
			return slices.Compact(inos), err
		}
		for _, e := range list {
			inos, arg.AfterIno, arg.AfterIblock = append(inos, e.Ino), e.Ino, e.Iblock
		}
	}
}

// failWaiters gives an error to the programs of this mount that wait for an inode. If that fails they are listed again.
func (m *mount) failWaiters(ino format.Ino, errno syscall.Errno) {
	const all = format.IocDataWaitRead | format.IocDataWaitWrite | format.IocDataWaitChangeSize
	_ = call(m.fd, format.IocDataWaitErr, &format.IocDataWaitErrArgs{Ino: ino, Count: math.MaxInt64, Op: all, Err: -int64(errno)})
}

// eachOffline calls fn for the released ranges of a file of the given size, in bytes.
func eachOffline(fd int, size int64, fn func(off, n int64) error) error {
	buf := make([]format.IocExtent, 64)
	for arg := (format.IocGetExtentsArgs{NrExtents: uint64(len(buf))}); int64(arg.Iblock)<<format.SmallShift < size; {
		list, err := ioctl.WithArray(fd, format.IocGetExtents, &arg, &arg.ExtentsPtr, buf)
		if len(list) == 0 {
			return err
		}
		for _, e := range list {
			arg.Iblock = e.Logical + e.Blocks
			if off := int64(e.Logical) << format.SmallShift; e.Flags&format.ExtentOffline != 0 && off < size {
				if err := fn(off, min(int64(e.Blocks)<<format.SmallShift, size-off)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func stageBytes(fd int, version uint64, off int64, b []byte) error {
	for len(b) > 0 {
		arg := format.IocStageArgs{DataVersion: version, Offset: uint64(off), Length: int32(len(b))}
		done, err := ioctl.WithArray(fd, format.IocStage, &arg, &arg.BufPtr, b)
		if err != nil {
			return err
		}
		b, off = b[len(done):], off+int64(len(done))
	}
	return nil
}

func stageBlocks(fd, from int, version uint64, off, n int64) error {
	return call(fd, format.IocMoveBlocks, &format.IocMoveBlocksArgs{
		FromFd: uint64(from), FromOff: uint64(off), ToOff: uint64(off), Len: uint64(n), DataVersion: version, Flags: format.IocMoveBlocksStage,
	})
}

func releaseAll(fd int, version uint64, size int64) error {
	return call(fd, format.IocRelease, &format.IocReleaseArgs{Length: (uint64(size) + format.SmallSize - 1) &^ (format.SmallSize - 1), DataVersion: version})
}

// totals returns up to n totals from a name on, of those that have the same first part.
func (m *mount) totals(from [3]uint64, n int) ([]format.IocXattrTotal, error) {
	arg := format.IocReadXattrTotalsArgs{PosName: from, TotalsBytes: uint64(n * format.Size[format.IocXattrTotal]())}
	list, err := ioctl.WithArray(m.fd, format.IocReadXattrTotals, &arg, &arg.TotalsPtr, make([]format.IocXattrTotal, n))
	return slices.DeleteFunc(list, func(t format.IocXattrTotal) bool { return t.Name[0] != from[0] }), err
}

func (m *mount) quotaRules() (all []format.QuotaRule, _ error) {
	for arg := (format.IocGetQuotaRulesArgs{RulesNr: 256}); ; {
		list, err := ioctl.WithArray(m.fd, format.IocGetQuotaRules, &arg, &arg.RulesPtr, make([]format.QuotaRule, arg.RulesNr))
		if len(list) == 0 {
			return all, ignore(err, unix.EOPNOTSUPP)
		}
		all = append(all, list...)
	}
}
