// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestArchiveLimits exchanges data with an archive under retention and over a quota. Neither may
// affect the archive, but both must keep programs from changing data.
func TestArchiveLimits(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("head -c 8K /dev/urandom > data; cp data kept; cp data from; cp data from2; touch to; " +
		"setfattr -n scoutfs.totl.size.0.0.0 -v 100 data; sync .")
	v.Must("set-attr-x", "--retention", "1", v.On("kept"))
	v.Must("set-attr-x", "--project_id", "5", v.On("to"))
	v.Must("quota-add", "-p", v.Mnt, "-r", "7 0,L,- 0,L,- 0,L,- D 1 -")
	over := func(name string) error {
		return WithFile(v.On(name), unix.O_WRONLY, func(fd int) error { return Pwrite(fd, []byte("x"), 0) })
	}
	testenv.Await(t, "writes fail", func() bool {
		v.DropWeak()
		return over("to") == unix.EDQUOT
	})
	if err := WithFile(v.On("to"), unix.O_WRONLY, func(fd int) error {
		return unix.Fallocate(fd, 0, 0, 4096)
	}); err != unix.EDQUOT {
		t.Errorf("fallocate over the quota: %v", err)
	}

	data, err := os.ReadFile(v.On("data"))
	NoError(t, "read", err)
	version := DataVersion(t, v, "kept")
	NoError(t, "release", ReleaseRange(t, v, "kept", 0, 8192))
	copied := OpenDir(t) + "/copy"
	NoError(t, "write", os.WriteFile(copied, data, 0o600))
	v.Must("stage", "-V", fmt.Sprint(version), "-l", "4K", copied, v.On("kept"))
	move := func(from, to string, a format.IocMoveBlocksArgs) error {
		return WithFile(v.On(from), unix.O_RDWR, func(fd int) error {
			a.FromFd = uint64(fd)
			return WithFile(v.On(to), unix.O_RDWR, func(fd int) error {
				_, err := Ioctl(fd, format.IocMoveBlocks, &a)
				return err
			})
		})
	}
	NoError(t, "stage by a move", move("from", "kept", format.IocMoveBlocksArgs{
		FromOff: 4096, ToOff: 4096, Len: 4096, Flags: format.IocMoveBlocksStage, DataVersion: version,
	}))
	NoError(t, "move", move("from2", "to", format.IocMoveBlocksArgs{Len: 8192}))
	if err := move("data", "kept", format.IocMoveBlocksArgs{ToOff: 8192, Len: 4096}); err != unix.EPERM {
		t.Errorf("move to a file under retention: %v", err)
	}
	v.Sh("cmp kept data; cmp to data")
	if got := v.Must("get-attr-x", "--project_id", v.On("to")); got != "5\n" {
		t.Errorf("project after a move: %s", got)
	}
	NoError(t, "a source under retention", move("kept", "to", format.IocMoveBlocksArgs{ToOff: 8192, Len: 4096}))
	v.Must("quota-wipe", "-p", v.Mnt)
	v.Must("set-attr-x", "--retention", "0", v.On("kept"))
	NoError(t, "write", over("kept"))
	NoError(t, "write", over("to"))
}

// TestArchiveFormat1 uses an archive on a volume of format version 1, which has neither retention
// nor projects.
func TestArchiveFormat1(t *testing.T) {
	v := Unformatted(t)
	v.Must("mkfs", "-A", "-V", "1", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	v.Mount()
	v.Sh("head -c 10000 /dev/urandom > f; cp f copy; touch new")
	version := fmt.Sprint(DataVersion(t, v, "f"))
	v.Must("release", "-V", version, v.On("f"))
	v.Must("stage", "-V", version, v.On("copy"), v.On("f"))
	v.Must("setattr", "-V", "1", "-s", "1M", "--offline", v.On("new"))
	v.Sh("cmp f copy")
	for _, a := range []format.IocAttrX{{Mask: format.IocAttrBits}, {Mask: format.IocAttrProjectID}} {
		for _, nr := range []format.IoctlNr{format.IocGetAttrX, format.IocSetAttrX} {
			if _, err := Try(t, Attempt{V: v, Name: "f"}, nr, a); err != unix.EOPNOTSUPP {
				t.Errorf("%x of attributes %x: %v", nr, a.Mask, err)
			}
		}
	}
}
