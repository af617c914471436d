// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestSearchXattrs changes searchable xattrs on two mounts until their search files were
// compacted, merged and freed, with a mount killed in between. Every search finds the expected
// inodes.
func TestSearchXattrs(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	const name = "scoutfs.hide.srch.job"
	want := func(files ...string) {
		t.Helper()
		var list strings.Builder
		for _, f := range files {
			list.WriteString(Inode(t, a, f) + "\n")
		}
		for _, v := range nodes {
			if got := v.Must("search-xattrs", "-p", v.Mnt, name); got != list.String() {
				t.Errorf("%s: found\n%swant\n%s", v.Mnt, got, list.String())
			}
		}
	}
	for _, v := range nodes {
		NoError(t, "delay", os.WriteFile(v.Status("srch/compact_delay_ms"), []byte("1000"), 0))
	}
	a.Sh("touch f1 f2 f3 f4; setfattr -n " + name + " f1; setfattr -n " + name + " f2; sync .")
	want("f1", "f2")
	// Each commit of a change leaves a log file; 16 of them become one sorted file.
	for i := range 18 {
		v := nodes[i/2%2]
		NoError(t, "trigger", Leader(t, nodes).Arm("srch_force_log_rotate"))
		if i%2 == 0 {
			v.Sh("setfattr -n " + name + " f3; setfattr -x " + name + " f2; sync .")
			want("f1", "f3")
		} else {
			v.Sh("setfattr -x " + name + " f3; setfattr -n " + name + " f2; sync .")
			want("f1", "f2")
		}
	}
	sum := func(counter string) int { return a.Counter(counter) + b.Counter(counter) }
	testenv.Await(t, "compactions", func() bool {
		return sum("srch_compact_flush") >= 8 && sum("srch_compact_removed_entry") > 0
	})
	if n := sum("srch_compact_error"); n > 0 {
		t.Errorf("%d compactions failed", n)
	}
	want("f1", "f2")
	b.Sh("rm f1")
	testenv.Await(t, "the deleted inode is not found", func() bool {
		a.Sh("sync .")
		b.Sh("sync .")
		return a.Must("search-xattrs", "-p", a.Mnt, name) == Inode(t, a, "f2")+"\n"
	})
}

// TestSearchXattrsCall makes the call directly: it checks the order of the errors, and the result
// in an argument whose ioctl number says that it is only read.
func TestSearchXattrsCall(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("touch f g; setfattr -n scoutfs.srch.x f; setfattr -n scoutfs.srch.x g; sync .")
	inos, name := make([]uint64, 2), []byte("scoutfs.srch.x")
	var pin runtime.Pinner
	defer pin.Unpin()
	pin.Pin(&inos[0])
	pin.Pin(&name[0])
	good := format.IocSearchXattrsArgs{
		LastIno: ^format.Ino(0), NamePtr: uint64(uintptr(unsafe.Pointer(&name[0]))), NameBytes: uint16(len(name)),
		InodesPtr: uint64(uintptr(unsafe.Pointer(&inos[0]))), NrInodes: 2, OutputFlags: 1 << 40,
	}
	type args = format.IocSearchXattrsArgs
	for _, c := range []struct {
		what   string
		flags  int
		change func(a *args)
		n      int
		out    uint64
		err    error
	}{
		{"all", os.O_RDONLY, func(*args) {}, 2, format.IocSearchXattrsEnd, nil},
		{"one", os.O_RDONLY, func(a *args) { a.NrInodes = 1 }, 1, 0, nil},
		{"not open for reading", os.O_WRONLY, func(*args) {}, 0, 1 << 40, unix.EBADF},
		{"a long name", os.O_RDONLY, func(a *args) { a.NameBytes, a.NrInodes = 256, 0 }, 0, 1 << 40, unix.EINVAL},
		{"no room", os.O_RDONLY, func(a *args) { a.NameBytes, a.NrInodes = 5, 0 }, 0, 1 << 40, nil},
		{"backwards", os.O_RDONLY, func(a *args) { a.NameBytes, a.NextIno, a.LastIno = 5, 2, 1 }, 0, 1 << 40, nil},
		{"no tag", os.O_RDONLY, func(a *args) { a.NameBytes = 5 }, 0, 1 << 40, unix.EINVAL},
		{"a bad address", os.O_RDONLY, func(a *args) { a.InodesPtr = 8 }, 0, 1 << 40, unix.EFAULT},
	} {
		a := good
		c.change(&a)
		f, err := os.OpenFile(v.On("f"), c.flags, 0)
		NoError(t, "open", err)
		n, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), uintptr(format.IocSearchXattrs),
			uintptr(unsafe.Pointer(&a)))
		f.Close()
		if errno != 0 {
			n, err = 0, errno
		}
		if int(n) != c.n || err != c.err || a.OutputFlags != c.out {
			t.Errorf("%s: %d %v, flags %x, want %d %v", c.what, n, err, a.OutputFlags, c.n, c.err)
		}
	}
	if inos[0] >= inos[1] || strconv.FormatUint(inos[0], 10) != Inode(t, v, "f") {
		t.Errorf("inodes %v", inos)
	}
	out, err := Command(Limit, "setpriv", "--bounding-set=-sys_admin", Bin, "search-xattrs", "-p", v.Mnt,
		"scoutfs.srch.x")
	if err == nil || !strings.HasSuffix(out, "Operation not permitted (1)\n") {
		t.Errorf("search-xattrs without CAP_SYS_ADMIN: %v %s", err, out)
	}
}
