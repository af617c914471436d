// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"unsafe"

	client "github.com/versity/scoutfs-go"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// clientNumbers are the ioctls that the Go client of the original knows, with the sizes of the
// arguments that it exports.
var clientNumbers = []struct {
	ours   format.IoctlNr
	client uint64
	size   uintptr
}{
	{format.IocWalkInodes, client.IOCQUERYINODES, 0},
	{format.IocInoPath, client.IOCINOPATH, 0},
	{format.IocRelease, client.IOCRELEASE, 0},
	{format.IocStage, client.IOCSTAGE, 0},
	{format.IocStatMore, client.IOCSTATMORE, unsafe.Sizeof(client.Stat{})},
	{format.IocDataWaiting, client.IOCDATAWAITING, 0},
	{format.IocSetattrMore, client.IOCSETATTRMORE, 0},
	{format.IocListxattrHidden, client.IOCLISTXATTRHIDDEN, 0},
	{format.IocSearchXattrs, client.IOCSEARCHXATTRS, 0},
	{format.IocStatfsMore, client.IOCSTATFSMORE, 0},
	{format.IocDataWaitErr, client.IOCDATAWAITERR, 0},
	{format.IocAllocDetail, client.IOCALLOCDETAIL, 0},
	{format.IocMoveBlocks, client.IOCMOVEBLOCKS, 0},
	{format.IocReadXattrTotals, client.IOCREADXATTRTOTALS, 0},
	{format.IocGetReferringEntries, client.IOCGETREFERRINGENTRIES, 0},
	{format.IocGetAttrX, client.IOCGETATTRX, 0},
	{format.IocSetAttrX, client.IOCSETATTRX, 0},
	{format.IocGetQuotaRules, client.IOCGETQUOTARULES, 0},
	{format.IocAddQuotaRule, client.IOCADDQUOTARULE, 0},
	{format.IocDelQuotaRule, client.IOCDELQUOTARULE, 0},
	{format.IocReadXattrIndex, client.IOCREADXATTRINDEX, 0},
	{format.IocPunchOffline, client.IOCPUNCHOFFLINE, 0},
}

// open opens a file of the first mount until the check ends.
func (c *checklist) open(name string, flags int) int {
	c.Helper()
	fd, err := unix.Open(c.a.On(name), flags|unix.O_CLOEXEC, 0o644)
	if !NoError(c.T, "open "+name, err) {
		c.FailNow()
	}
	c.Cleanup(func() { unix.Close(fd) })
	return fd
}

// size is the size that fstat returns: the kernel must not use a cached size from before the last
// call.
func (c *checklist) size(fd int) uint64 {
	c.Helper()
	var st unix.Stat_t
	NoError(c.T, "fstat", unix.Fstat(fd, &st))
	return uint64(st.Size)
}

func (c *checklist) moveParts() {
	c.a.Sh("for n in 12288 4096 1048576 5000; do head -c $n /dev/urandom > part$n; done; " +
		"cat part12288 part4096 part1048576 part5000 > parts")
	to := c.open("joined", unix.O_RDWR|unix.O_CREAT)
	end := uint64(0)
	for _, n := range []uint64{12288, 4096, 1 << 20, 5000} {
		from := c.open(fmt.Sprint("part", n), unix.O_RDWR)
		_, err := Ioctl(to, format.IocMoveBlocks, &format.IocMoveBlocksArgs{FromFd: uint64(from), Len: n, ToOff: end})
		NoError(c.T, "move", err)
		if end += n; c.size(to) != end {
			c.Errorf("%d bytes after a move, want %d", c.size(to), end)
		}
		c.a.Sh(fmt.Sprintf("cmp -n %d part%d /dev/zero", n, n))
	}
	c.a.Sh("cmp joined parts")
	c.b.Sh("cmp joined parts")
}

func (c *checklist) moveRefused() {
	c.a.Sh("head -c 16K /dev/urandom > from; cp from to; touch empty-to")
	c.archive("archived", 4)
	outside := filepath.Join(c.TempDir(), "outside")
	NoError(c.T, "write", os.WriteFile(outside, make([]byte, format.SmallSize), 0o644))
	from, to, empty, archived := c.open("from", unix.O_RDWR), c.open("to", unix.O_RDWR), c.open("empty-to",
		unix.O_RDWR), c.open("archived", unix.O_RDWR)
	other, err := unix.Open(outside, unix.O_RDWR|unix.O_CLOEXEC, 0)
	NoError(c.T, "open", err)
	defer unix.Close(other)
	for _, x := range []struct {
		what string
		to   int
		args format.IocMoveBlocksArgs
		want unix.Errno
	}{
		{"onto an extent", to, format.IocMoveBlocksArgs{FromFd: uint64(from), Len: 4096}, unix.EINVAL},
		{"offline source", empty, format.IocMoveBlocksArgs{FromFd: uint64(archived), Len: 4096}, unix.ENODATA},
		{"same file", from, format.IocMoveBlocksArgs{FromFd: uint64(from), Len: 4096, ToOff: 1 << 20}, unix.EINVAL},
		{"another file system", empty, format.IocMoveBlocksArgs{FromFd: uint64(other), Len: 4096}, unix.EXDEV},
		{"unaligned", empty, format.IocMoveBlocksArgs{FromFd: uint64(from), FromOff: 1, Len: 4096}, unix.EINVAL},
		{"a range that wraps", empty, format.IocMoveBlocksArgs{FromFd: uint64(from), FromOff: 1 << 63, Len: 1<<63 + 1},
			unix.EOVERFLOW},
	} {
		_, err := Ioctl(x.to, format.IocMoveBlocks, &x.args)
		c.wantErrno(x.what, err, x.want)
	}
	c.a.Sh("cmp from to; [ ! -s empty-to ]")
}

// handles opens inodes by number. The kernel refuses handles of the original with 8 bytes: those of
// FUSE have 12.
func (c *checklist) handles() {
	c.a.Sh("echo by number > numbered")
	dir := c.open(".", unix.O_RDONLY|unix.O_DIRECTORY)
	var st unix.Stat_t
	NoError(c.T, "stat", unix.Stat(c.a.On("numbered"), &st))
	handle := make([]byte, 16)
	binary.LittleEndian.PutUint64(handle, st.Ino)
	open := func(bytes int) error {
		fd, err := unix.OpenByHandleAt(dir, unix.NewFileHandle(0x81, handle[:bytes]), unix.O_RDONLY)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		b := make([]byte, 20)
		n, err := unix.Read(fd, b)
		c.same("contents", string(b[:n]), "by number\n")
		return err
	}
	NoError(c.T, "16 bytes", open(16))
	c.wantErrno("8 bytes", open(8), unix.ESTALE)
	c.a.Sh("rm numbered")
	c.wantErrno("an inode without a name", open(16), unix.ESTALE)
}

// tmpfile makes a file like gateways do: it is complete before it has a name. The checker, which
// runs at the end, would report a remaining orphan item.
func (c *checklist) tmpfile() {
	fd := c.open(".", unix.O_RDWR|unix.O_TMPFILE)
	NoError(c.T, "fallocate", unix.Fallocate(fd, 0, 0, 1<<20))
	_, err := Ioctl(fd, format.IocSetAttrX, &format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: 77})
	NoError(c.T, "project", err)
	_, err = unix.Pwrite(fd, []byte("complete"), 0)
	NoError(c.T, "write", err)
	NoError(c.T, "linkat", unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", fd), unix.AT_FDCWD, c.a.On("named"),
		unix.AT_SYMLINK_FOLLOW))
	c.same("links, size", c.b.Sh("stat -c '%h %s' named"), "1 1048576\n")
	c.same("project", c.b.Must("get-attr-x", "-p", c.b.On("named")), "77\n")
}
