// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"encoding/binary"
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestHandlesOfTheOriginal checks the statements of doc/reference/semantics.md about file handles
// of the original. The kernel's FUSE decodes them before it asks the daemon: it expects three
// words, of which the third is a generation.
func TestHandlesOfTheOriginal(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("mkdir dir; echo hi >dir/f")
	top, err := unix.Open(v.Mnt, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	NoError(t, "open", err)
	defer unix.Close(top)
	ino := func(name string) uint64 {
		var st unix.Stat_t
		NoError(t, "stat", unix.Stat(v.On(name), &st))
		return st.Ino
	}
	f, dir := ino("dir/f"), ino("dir")
	handle := func(typ int32, size int, numbers ...uint64) unix.FileHandle {
		var b []byte
		for _, n := range numbers {
			b = binary.LittleEndian.AppendUint64(b, n)
		}
		return unix.NewFileHandle(typ, append(b, 0, 0, 0, 0, 0, 0, 0, 0)[:size])
	}
	for _, tc := range []struct {
		what   string
		handle unix.FileHandle
		works  bool
	}{
		{"a number and zeros, 12 bytes", handle(0x81, 12, f), true},
		{"a number and zeros, 16 bytes", handle(0x81, 16, f), true},
		{"a number only", handle(0x81, 8, f), false},
		{"a number and that of the directory", handle(0x82, 16, f, dir), false},
		{"the root's number and zeros", handle(0x81, 16, 1), false},
	} {
		for _, cached := range []bool{true, false} {
			if !cached {
				NoError(t, "drop the names and inodes", unix.Mount("", v.Mnt, "", unix.MS_REMOUNT, ""))
			}
			fd, err := unix.OpenByHandleAt(top, tc.handle, unix.O_RDONLY)
			if err == nil {
				unix.Close(fd)
			}
			if (err == nil) != tc.works || err != nil && !errors.Is(err, unix.ESTALE) {
				t.Errorf("%s: %v; if the kernel takes more handles now, doc/reference/semantics.md has to say so",
					tc.what, err)
			}
		}
	}
}
