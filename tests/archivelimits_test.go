// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// TestArchiveLimits exchanges data with an archive under retention and over a quota. Neither may
// affect the archive, but both must keep programs from changing data.
func TestArchiveLimits(t *testing.T) {
	v := newVolume(t).mount()
	v.sh("head -c 8K /dev/urandom > data; cp data kept; cp data from; cp data from2; touch to; " +
		"setfattr -n scoutfs.totl.size.0.0.0 -v 100 data; sync .")
	v.must("set-attr-x", "--retention", "1", v.on("kept"))
	v.must("set-attr-x", "--project_id", "5", v.on("to"))
	v.must("quota-add", "-p", v.mnt, "-r", "7 0,L,- 0,L,- 0,L,- D 1 -")
	over := func(name string) error {
		return withFile(v.on(name), unix.O_WRONLY, func(fd int) error { return pwrite(fd, []byte("x"), 0) })
	}
	testenv.Await(t, "writes fail", func() bool {
		v.dropWeak()
		return over("to") == unix.EDQUOT
	})
	if err := withFile(v.on("to"), unix.O_WRONLY, func(fd int) error {
		return unix.Fallocate(fd, 0, 0, 4096)
	}); err != unix.EDQUOT {
		t.Errorf("fallocate over the quota: %v", err)
	}

	data, err := os.ReadFile(v.on("data"))
	noError(t, "read", err)
	version := dataVersion(t, v, "kept")
	noError(t, "release", releaseRange(t, v, "kept", 0, 8192))
	copied := openDir(t) + "/copy"
	noError(t, "write", os.WriteFile(copied, data, 0o600))
	v.must("stage", "-V", fmt.Sprint(version), "-l", "4K", copied, v.on("kept"))
	move := func(from, to string, a format.IocMoveBlocksArgs) error {
		return withFile(v.on(from), unix.O_RDWR, func(fd int) error {
			a.FromFd = uint64(fd)
			return withFile(v.on(to), unix.O_RDWR, func(fd int) error {
				_, err := ioctl(fd, format.IocMoveBlocks, &a)
				return err
			})
		})
	}
	noError(t, "stage by a move", move("from", "kept", format.IocMoveBlocksArgs{
		FromOff: 4096, ToOff: 4096, Len: 4096, Flags: format.IocMoveBlocksStage, DataVersion: version,
	}))
	noError(t, "move", move("from2", "to", format.IocMoveBlocksArgs{Len: 8192}))
	if err := move("data", "kept", format.IocMoveBlocksArgs{ToOff: 8192, Len: 4096}); err != unix.EPERM {
		t.Errorf("move to a file under retention: %v", err)
	}
	v.sh("cmp kept data; cmp to data")
	if got := v.must("get-attr-x", "--project_id", v.on("to")); got != "5\n" {
		t.Errorf("project after a move: %s", got)
	}
	noError(t, "a source under retention", move("kept", "to", format.IocMoveBlocksArgs{ToOff: 8192, Len: 4096}))
	v.must("quota-wipe", "-p", v.mnt)
	v.must("set-attr-x", "--retention", "0", v.on("kept"))
	noError(t, "write", over("kept"))
	noError(t, "write", over("to"))
}

// TestArchiveFormat1 uses an archive on a volume of format version 1, which has neither retention
// nor projects.
func TestArchiveFormat1(t *testing.T) {
	v := unformatted(t)
	v.must("mkfs", "-A", "-V", "1", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	v.mount()
	v.sh("head -c 10000 /dev/urandom > f; cp f copy; touch new")
	version := fmt.Sprint(dataVersion(t, v, "f"))
	v.must("release", "-V", version, v.on("f"))
	v.must("stage", "-V", version, v.on("copy"), v.on("f"))
	v.must("setattr", "-V", "1", "-s", "1M", "--offline", v.on("new"))
	v.sh("cmp f copy")
	for _, a := range []format.IocAttrX{{Mask: format.IocAttrBits}, {Mask: format.IocAttrProjectID}} {
		for _, nr := range []format.IoctlNr{format.IocGetAttrX, format.IocSetAttrX} {
			if _, err := try(t, attempt{v: v, name: "f"}, nr, a); err != unix.EOPNOTSUPP {
				t.Errorf("%x of attributes %x: %v", nr, a.Mask, err)
			}
		}
	}
}
