// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block_test

import (
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// TestDeviceErrno lets a device fail with every error number. Callers see EIO, except for
// a lack of space: the other numbers have meanings of their own above the device.
func TestDeviceErrno(t *testing.T) {
	d := simdisk.New(1<<20, simdisk.Options{})
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for e := syscall.Errno(1); e < 134; e++ {
		d.SetFault(func(simdisk.FaultOp) error { return e })
		for what, err := range map[string]error{
			"read": block.ReadAt(d, buf, 0), "write": block.WriteAt(d, buf, 0), "flush": d.Flush(),
		} {
			want := syscall.EIO
			if e == syscall.ENOSPC && what != "read" {
				want = e
			}
			var got syscall.Errno
			if !errors.As(err, &got) || got != want || errors.Is(err, block.ErrShut) ||
				!strings.Contains(err.Error(), e.Error()) {
				t.Errorf("%s that fails with %d: %v", what, e, err)
			}
		}
	}
}

// TestErrShutIsKept checks that a forced unmount and errors without a number stay what they are.
func TestErrShutIsKept(t *testing.T) {
	for _, err := range []error{
		block.OpError("dev", &block.Op{}, block.ErrShut), block.FlushError("dev", block.ErrShut),
	} {
		if !errors.Is(err, block.ErrShut) || !errors.Is(err, syscall.ENOLINK) || errors.Is(err, syscall.EIO) {
			t.Errorf("forced unmount: %v", err)
		}
	}
	if err := block.OpError("dev", &block.Op{}, io.ErrUnexpectedEOF); !errors.Is(err, io.ErrUnexpectedEOF) ||
		!errors.Is(err, syscall.EIO) {
		t.Errorf("device that became shorter: %v", err)
	}
}
