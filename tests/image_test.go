// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"errors"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// copyImage copies a sparse file. cp takes far longer for the image of a device, because the kernel
// reads ahead into each hole, and cp cuts the copy into one extent for each run of used pages.
func copyImage(t *testing.T, from, to string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("copy %s to %s: %v", from, to, err)
		}
	}
	src, err := os.Open(from)
	check(err)
	defer src.Close()
	check(unix.Fadvise(int(src.Fd()), 0, 0, unix.FADV_RANDOM))
	info, err := src.Stat()
	check(err)
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode())
	check(err)
	defer dst.Close()
	check(dst.Truncate(info.Size()))
	buf := make([]byte, 256<<10)
	for end := int64(0); ; {
		start, err := src.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return
		}
		check(err)
		end, err = src.Seek(start, unix.SEEK_HOLE)
		check(err)
		_, err = io.CopyBuffer(io.NewOffsetWriter(dst, start), io.NewSectionReader(src, start, end-start), buf)
		check(err)
	}
}

// unpack extracts members of a compressed tar file, or all of them. GNU tar would write a sparse
// file in pieces of 512 bytes, which takes five times as long.
func unpack(t *testing.T, file, dir string, members ...string) {
	t.Helper()
	if out, err := command(limit, "bsdtar", append([]string{"-xSf", file, "-C", dir}, members...)...); err != nil {
		t.Fatalf("unpack: %v\n%s", err, out)
	}
}
