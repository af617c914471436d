// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"scoutfs/bench"

	"golang.org/x/sys/unix"
)

// fioMemorySize is more than the buffers of any job need, in bytes.
const fioMemorySize = 16 << 20

// fio is a side that runs a job by fio's io_uring engine, under the conditions of our ring.
func (f *figures) fio(args ...string) side {
	return func(ctx context.Context) (_ sample, err error) {
		var undo cleanups
		defer func() { err = errors.Join(err, undo.run()) }()
		memory, err := fioMemory(&undo, f.dir)
		if err != nil {
			return sample{}, err
		}
		// mmaphuge rounds the mapping up, since one below 2 MiB would get small pages.
		// Our jobs neither remember their random offsets nor change a buffer between two writes.
		return runForJSON(ctx, slices.Concat([]string{
			"fio", "--ioengine=io_uring", "--fixedbufs=1", "--registerfiles=1", "--direct=1", "--thread",
			"--iomem=mmaphuge:" + memory, "--norandommap", "--scramble_buffers=0", "--group_reporting",
		}, args, []string{"--output-format=json"}))
	}
}

// fioMemory makes a file for fio's buffers that has the same kind of pages as the buffers of
// package block. A large request in a huge page is one segment for the device, which makes some
// devices several times as fast. fio's own huge pages would need a pool that is reserved for the
// whole host.
func fioMemory(undo *cleanups, parent string) (path string, _ error) {
	dir, err := os.MkdirTemp(parent, "fio-")
	if err != nil {
		return "", err
	}
	undo.add(func() error { return os.Remove(dir) })
	options := ""
	if hasHugePages() {
		options = "huge=always"
	}
	if err := unix.Mount("none", dir, "tmpfs", 0, options); err != nil {
		return "", fmt.Errorf("mount a tmpfs for fio's buffers on %s: %w", dir, err)
	}
	undo.add(func() error { return unix.Unmount(dir, unix.MNT_DETACH) })
	path = filepath.Join(dir, "buffers")
	if err := bench.Sparse(path, fioMemorySize); err != nil {
		return "", err
	}
	return path, bench.WithFile(path, unix.O_RDWR, allocateHuge)
}

// allocateHuge allocates the pages of fio's file with the advice that package block gives. Without
// it the kernel does not compact its memory, and falls back to small pages if no huge one is free.
func allocateHuge(fd int) error {
	memory, err := unix.Mmap(fd, 0, fioMemorySize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	_ = unix.Madvise(memory, unix.MADV_HUGEPAGE) // a kernel without them has small ones
	clear(memory)
	return unix.Munmap(memory)
}

// hasHugePages reports whether the kernel gives transparent huge pages to a process that asks.
func hasHugePages() bool {
	mode, err := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	return err == nil && !bytes.Contains(mode, []byte("[never]"))
}
