// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCutElsewhere: calls that go by the kernel's own size of an open file see that another mount
// has cut it.
func TestCutElsewhere(t *testing.T) {
	const size = 28
	nodes := newCluster(t, 2)
	open := func(name string) int { return int((&upgradeLoad{t: t}).open(nodes[0].on(name), os.O_RDWR).Fd()) }
	seek := func(fd int) (int64, error) { return unix.Seek(fd, 0, io.SeekEnd) }
	for name, call := range map[string]func(fd int) (int64, error){
		"lseek":           seek,
		"fstat and lseek": func(fd int) (int64, error) { learn(fd); return seek(fd) },
		"fstat and copy_file_range": func(fd int) (int64, error) {
			learn(fd)
			n, err := unix.CopyFileRange(fd, new(int64), fd, new(int64(100)), 5000, 0)
			return int64(n), err
		},
	} {
		fd := open(name)
		for range 3 {
			noError(t, "write", pwrite(fd, stamped(1, 3*pageSize), 0))
			noError(t, "open", checkedCalls["open to write"](nodes[1].on(name))) // that takes the lock away
			learn(fd)
			noError(t, "truncate", unix.Truncate(nodes[1].on(name), size))
			if got, err := call(fd); got != size {
				t.Errorf("%s: %d, %v; want %d", name, got, err, size)
			}
		}
	}
}
