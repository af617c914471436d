// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestVirtualDisk discards deleted blocks of a disk image in the volume: the image frees the
// space, on several mounts, and its file system stays undamaged.
func TestVirtualDisk(t *testing.T) {
	nodes := NewCluster(t, 2)
	v, other := nodes[0], nodes[1]
	img := filepath.Join(v.Mnt, "disk")
	v.Sh("truncate -s 1G disk; mkfs.ext4 -q disk")
	out, err := Command(Limit, "losetup", "--show", "-f", img)
	if err != nil {
		t.Fatalf("losetup: %v %s", err, out)
	}
	dev, dir := strings.TrimSpace(out), filepath.Join(OpenDir(t), "fs")
	defer Command(Limit, "losetup", "-d", dev)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount(dev, dir, "ext4", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	used := func() int64 {
		var st unix.Stat_t
		if err := unix.Stat(filepath.Join(other.Mnt, "disk"), &st); err != nil {
			t.Fatal(err)
		}
		return st.Blocks * 512
	}
	if out, err := BashIn(dir,
		"dd if=/dev/urandom of=big bs=1M count=200 status=none; echo kept >small; sync -f ."); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	full := used()
	if out, err := BashIn(dir, "rm big; sync -f .; fstrim ."); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	if left := used(); full < 200<<20 || left > full-190<<20 {
		t.Errorf("the image has %d MiB after the deletion, %d before", left>>20, full>>20)
	}
	if err := unix.Unmount(dir, 0); err != nil {
		t.Fatal(err)
	}
	if out, err := Command(Limit, "e2fsck", "-fn", filepath.Join(other.Mnt, "disk")); err != nil {
		t.Errorf("e2fsck on another mount: %v\n%s", err, out)
	}
}
