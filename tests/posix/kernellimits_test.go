// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestKernelLimits shows the differences of doc/reference/semantics.md that come from the kernel's
// FUSE. If one fails on a new kernel, its row there is out of date.
func TestKernelLimits(t *testing.T) {
	nodes := NewCluster(t, 2)
	for name, test := range map[string]func(t *testing.T, here, there int){
		"locks": testDirectoryLocks, "chown": testEmptyChown, "sendfile": testSendfileEnd,
		"extents": testNoExtentCalls, "RWF_APPEND by libaio": testHiddenAppendFlag,
	} {
		t.Run(name, func(t *testing.T) {
			Write(t, nodes[0].On(name), "first")
			var fds [2]int
			for i, v := range nodes {
				fd, err := unix.Open(v.On(name), unix.O_RDWR|unix.O_CLOEXEC, 0)
				if err != nil {
					t.Fatal(err)
				}
				defer unix.Close(fd)
				fds[i] = fd
			}
			test(t, fds[0], fds[1])
		})
	}
}

func testDirectoryLocks(t *testing.T, here, there int) {
	for _, fd := range []int{here, there} {
		path, err := os.Readlink(fmt.Sprint("/proc/self/fd/", fd))
		NoError(t, "name of the file", err)
		dir, err := os.Open(filepath.Dir(path))
		NoError(t, "open", err)
		defer dir.Close()
		NoError(t, "flock", unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB))
	}
}

func testEmptyChown(t *testing.T, here, _ int) {
	var before, after unix.Stat_t
	NoError(t, "stat", unix.Fstat(here, &before))
	NoError(t, "chown", unix.Fchown(here, -1, -1))
	NoError(t, "stat", unix.Fstat(here, &after))
	if after.Ctim != before.Ctim {
		t.Errorf("ctime moves from %v to %v", before.Ctim, after.Ctim)
	}
}

// growThere makes a file of five bytes longer on the other node. It stays within its page, so the
// daemon does not tell the kernel.
func growThere(t *testing.T, there int) {
	_, err := unix.Pwrite(there, []byte("there"), 5)
	NoError(t, "write", err)
}

// The daemon sees the flags of pwritev2, but not those of an asynchronous write.
func testHiddenAppendFlag(t *testing.T, here, there int) {
	growThere(t, there)
	_, err := AsyncWriteWith(t, here, []byte("HERE"), 0, unix.RWF_APPEND)
	NoError(t, "append", err)
	b := make([]byte, 20)
	if n, err := unix.Pread(there, b, 0); err != nil || string(b[:n]) != "firstHEREe" {
		t.Errorf("the file has %q, %v", b, err)
	}
}

func testSendfileEnd(t *testing.T, here, there int) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	send := func(when string, from int64, want int) {
		if n, err := unix.Sendfile(int(w.Fd()), here, &from, 20); n != want || err != nil {
			t.Errorf("%s: %d bytes, %v, want %d", when, n, err, want)
		}
	}
	growThere(t, there)
	send("at the old end", 5, 0)
	NoError(t, "stat", unix.Fstat(here, new(unix.Stat_t)))
	send("after fstat", 5, 5)
	_, err = unix.Pwrite(there, []byte("again"), 10)
	NoError(t, "write", err)
	// The READ of this call brings the size. Linux 6.18 uses it at once, and 7.3 only in the next
	// call.
	from := int64(0)
	n, err := unix.Sendfile(int(w.Fd()), here, &from, 20)
	if err != nil || n != 10 && n != 15 {
		t.Fatalf("from the start: %d bytes, %v, want 10 or 15", n, err)
	}
	send("the rest", from, 15-n)
}

func testNoExtentCalls(t *testing.T, here, _ int) {
	const fiemap = 0xc020660b
	request := [4]uint64{1: 4096} // struct fiemap without room for extents
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(here), fiemap, uintptr(unsafe.Pointer(&request)))
	WantErr(t, "FIEMAP", errno, unix.EOPNOTSUPP)
	WantErr(t, "reflink", unix.IoctlFileClone(here, here), unix.EOPNOTSUPP)
	var st unix.Statfs_t
	if err := unix.Fstatfs(here, &st); err != nil || st.Type != unix.FUSE_SUPER_MAGIC {
		t.Errorf("statfs says type %#x, %v", st.Type, err)
	}
}
