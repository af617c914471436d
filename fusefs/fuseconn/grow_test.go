// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn_test

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
)

// TestGrow has the kernel read pages behind the end that it knew, and leaves those alone that it
// has.
func TestGrow(t *testing.T) { overBoth(t, testGrow) }

// keptFile is oneFile whose pages stay in the kernel's memory.
type keptFile struct{ *oneFile }

func (keptFile) Open(_ <-chan struct{}, _ *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	out.OpenFlags = fuse.FOPEN_KEEP_CACHE
	return fuse.OK
}

func testGrow(t *testing.T, over fuseconn.Transport) {
	fs := &oneFile{data: bytes.Repeat([]byte("a"), 100)}
	dir, c, _ := mountAs(t, fs, over, func(o *fuse.MountOptions) fuseconn.Handler {
		return fuse.NewProtocolServer(keptFile{fs}, o)
	})
	fd, err := unix.Open(filepath.Join(dir, "f"), unix.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if _, err := unix.Pread(fd, make([]byte, 100), 0); err != nil {
		t.Fatal(err)
	}
	fs.mu.Lock()
	fs.data = bytes.Repeat([]byte("b"), 9000)
	fs.mu.Unlock()
	for _, size := range []int64{9000, 100} { // the second changes nothing
		if err := c.Grow(2, size); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Grow(77, 100); err != nil {
		t.Errorf("an inode that the kernel does not know: %v", err)
	}
	m, err := unix.Mmap(fd, 0, 9000, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(m) }()
	// A system call takes the page faults: the garbage collector would wait for a thread in one,
	// and stop the handler meanwhile.
	if err := unix.Madvise(m, unix.MADV_POPULATE_READ); err != nil && err != unix.EINVAL { // Linux 5.14
		t.Fatal(err)
	}
	if m[0] != 'a' || m[4096] != 'b' || m[8999] != 'b' {
		t.Errorf("mapped %q %q %q", m[0], m[4096], m[8999])
	}
}
