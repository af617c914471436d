// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestTotalsAndIndex sets tagged xattrs from two mounts and reads them back on both, while both
// change them and after one has left.
func TestTotalsAndIndex(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	want := func(totals, index string) {
		t.Helper()
		for _, v := range nodes {
			v.Sh("sync .")
		}
		for _, v := range nodes {
			v.DropWeak()
			if got := v.Must("read-xattr-totals", "-p", v.Mnt); got != totals {
				t.Errorf("%s: totals\n%swant\n%s", v.Mnt, got, totals)
			}
			if got := v.Must("read-xattr-index", "-p", v.Mnt); got != index {
				t.Errorf("%s: index\n%swant\n%s", v.Mnt, got, index)
			}
		}
	}
	want("", "")
	a.Sh("for i in $(seq 5); do touch a$i; setfattr -n scoutfs.totl.t.1.2.3 -v $i a$i; " +
		"setfattr -n scoutfs.indx.i.7.$i a$i; done")
	b.Sh(
		`for i in $(seq 5); do touch b$i; setfattr -n scoutfs.totl.t.1.2.$i -v 16 b$i; done; setfattr -n scoutfs.indx.i.7.0 b1
		setfattr -n scoutfs.totl.t.1.2.3 -v 100 a1; setfattr -x scoutfs.totl.t.1.2.3 a5; setfattr -x scoutfs.indx.i.7.5 a5; rm a4`)
	testenv.Await(t, "the inode of a4 is deleted", func() bool {
		a.Sh("sync .")
		b.Sh("sync .")
		a.DropWeak()
		return !strings.Contains(a.Must("read-xattr-index", "-p", a.Mnt), "7.4 ")
	})
	totals := "1.2.1 = 16, 1\n1.2.2 = 16, 1\n1.2.3 = 121, 4\n1.2.4 = 16, 1\n1.2.5 = 16, 1\n"
	index := fmt.Sprintf("7.0 = %s\n7.1 = %s\n7.2 = %s\n7.3 = %s\n", Inode(t, b, "b1"), Inode(t, a, "a1"),
		Inode(t, a, "a2"), Inode(t, a, "a3"))
	want(totals, index)
	b.Umount()
	nodes = nodes[:1]
	want(totals, index)
	// Without a sync, the values appear after the next commit, when the cached ones expire.
	a.Sh("setfattr -n scoutfs.totl.t.9.9.9 -v 1 a1")
	testenv.Await(t, "a new total appears by itself", func() bool {
		return strings.Contains(a.Must("read-xattr-totals", "-p", a.Mnt), "9.9.9 = 1, 1\n")
	})
}

// TestReadXattrCalls makes the calls directly: it checks their errors, and an argument whose
// ioctl number says that it is only written.
func TestReadXattrCalls(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("touch f; setfattr -n scoutfs.totl.t.1.2.3 -v 5 f; for i in 1 2 3; do setfattr -n scoutfs.indx.i.7.$i f; " +
		"done; sync .")
	v.DropWeak()
	call := func(flags int, nr format.IoctlNr, arg []byte) (int, error) {
		f, err := os.OpenFile(v.On("f"), flags, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		n, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), uintptr(nr), uintptr(unsafe.Pointer(unsafe.SliceData(arg))))
		if errno != 0 {
			return 0, errno
		}
		return int(n), nil
	}
	totals, places := make([]format.IocXattrTotal, 3), make([]format.IocXattrIndexEntry, 2)
	var pin runtime.Pinner
	defer pin.Unpin()
	pin.Pin(&totals[0])
	pin.Pin(&places[0])
	ptr := uint64(uintptr(unsafe.Pointer(&totals[0])))
	for _, c := range []struct {
		what  string
		flags int
		args  format.IocReadXattrTotalsArgs
		n     int
		err   error
	}{
		{"all", os.O_RDONLY, format.IocReadXattrTotalsArgs{TotalsPtr: ptr, TotalsBytes: 3*40 - 1}, 1, nil},
		{"from the name", os.O_RDWR, format.IocReadXattrTotalsArgs{
			PosName: [3]uint64{1, 2, 3}, TotalsPtr: ptr, TotalsBytes: 40,
		}, 1, nil},
		{"behind it", os.O_RDONLY, format.IocReadXattrTotalsArgs{
			PosName: [3]uint64{1, 2, 4}, TotalsPtr: ptr, TotalsBytes: 40,
		}, 0, nil},
		{"not open for reading", os.O_WRONLY, format.IocReadXattrTotalsArgs{TotalsPtr: ptr, TotalsBytes: 40},
			0, unix.EBADF},
		{"not aligned", os.O_RDONLY, format.IocReadXattrTotalsArgs{TotalsPtr: ptr + 4, TotalsBytes: 40},
			0, unix.EINVAL},
		{"no room", os.O_RDONLY, format.IocReadXattrTotalsArgs{TotalsPtr: ptr, TotalsBytes: 39}, 0, unix.EINVAL},
		{"bad address", os.O_RDONLY, format.IocReadXattrTotalsArgs{TotalsPtr: 8, TotalsBytes: 40}, 0, unix.EFAULT},
	} {
		if n, err := call(c.flags, format.IocReadXattrTotals, format.Bytes(&c.args)); n != c.n || err != c.err {
			t.Errorf("totals, %s: %d %v, want %d %v", c.what, n, err, c.n, c.err)
		}
	}
	if want := (format.IocXattrTotal{Name: [3]uint64{1, 2, 3}, Total: 5, Count: 1}); totals[0] != want {
		t.Errorf("total %+v", totals[0])
	}

	args := format.IocReadXattrIndexArgs{
		Flags: 77, EntriesPtr: uint64(uintptr(unsafe.Pointer(&places[0]))), EntriesNr: 2,
	}
	args.First.Major, args.Last.Major = 7, 8
	before := args
	if n, err := call(os.O_WRONLY, format.IocReadXattrIndex, format.Bytes(&args)); n != 2 || err != nil ||
		args != before {
		t.Errorf("index: %d %v, argument %+v", n, err, args)
	}
	if places[0].Major != 7 || places[0].Minor != 1 || fmt.Sprint(places[0].Ino) != Inode(t, v, "f") ||
		places[1].Minor != 2 {
		t.Errorf("index %+v", places)
	}
	args.First.Major = 9
	if _, err := call(os.O_RDONLY, format.IocReadXattrIndex, format.Bytes(&args)); err != unix.EINVAL {
		t.Errorf("index backwards: %v", err)
	}
	for _, cmd := range []string{"read-xattr-totals", "read-xattr-index"} {
		out, err := Command(Limit, "setpriv", "--bounding-set=-sys_admin", Bin, cmd, "-p", v.Mnt)
		if err == nil || !strings.HasSuffix(out, "Operation not permitted (1)\n") {
			t.Errorf("%s without CAP_SYS_ADMIN: %v %s", cmd, err, out)
		}
	}
}
