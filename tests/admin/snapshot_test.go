// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// snapshot copies the devices of a volume to read-only loop devices, and returns a place to mount
// them with the volume's options.
func snapshot(v *Volume) *Volume {
	t, dir := v.T, OpenDir(v.T)
	s := &Volume{
		T: t, Meta: filepath.Join(dir, "meta"), Data: filepath.Join(dir, "data"), Mnt: filepath.Join(dir, "mnt"),
		Slot: v.Slot, Run: RunDir, Options: "ro,cache_size_mb=32",
	}
	NoError(t, "mkdir", os.Mkdir(s.Mnt, 0o755))
	if out, err := Command(Limit, "cp", "--sparse=always", v.Meta, v.Data, dir); err != nil {
		t.Fatalf("cp: %v %s", err, out)
	}
	for _, path := range []*string{&s.Meta, &s.Data} {
		out, err := Command(Limit, "losetup", "--read-only", "--find", "--show", *path)
		if err != nil {
			t.Fatalf("losetup: %v %s", err, out)
		}
		*path = strings.TrimSpace(out)
		t.Cleanup(func() { _, _ = Command(Limit, "losetup", "--detach", *path) })
	}
	t.Cleanup(s.Cleanup)
	return s
}

// TestSnapshot mounts read-only copies of the devices beside the live volume, which has a key and
// two slots.
func TestSnapshot(t *testing.T) {
	v := FormatCluster(t, 2, "127.0.0")[0].Mount()
	v.Sh(`mkdir d; echo old > d/f; setfattr -n user.a -v b d/f; setfattr -n scoutfs.srch.k -v v d/f
		setfattr -n scoutfs.totl.t.1.2.3 -v 7 d/f; head -c 64k /dev/zero | tr '\0' x > half; sync half`)
	version := strings.TrimSpace(v.Must("stat", "-s", "data_version", v.On("half")))
	v.Must("release", "-V", version, "-o", "32K", "-l", "32K", v.On("half"))
	dirty := snapshot(v)
	WantText(t, dirty.Refusal(dirty.MountArgs()...), "was not unmounted cleanly")
	v.Umount()
	s := snapshot(v)
	v.Mount().Sh("echo new > d/f; sync d/f")

	s.Enter = NewNamespace(t).Enter() // without any address
	s.Mount().Enter = nil
	s.Sh(`[ $(cat d/f) = old ]; [ $(getfattr --only-values -n user.a d/f) = b ]; flock d/f true; sync -f .; df .
		[ $(dd if=half bs=32k count=1 status=none | tr -d x | wc -c) = 0 ]`)
	for _, c := range []struct{ command, want string }{
		{"find " + s.Mnt, "d/f"}, {"du " + s.Mnt, s.Mnt}, {"df -p " + s.Mnt, "MetaData"},
		{"health -p " + s.Mnt, "OK"}, {"quorum-status -p " + s.Mnt, "read-only"},
		{"walk-inodes meta_seq 0 -1 -p " + s.Mnt, "\n3 "}, {"read-xattr-totals -p " + s.Mnt, "1.2.3 = 7, 1"},
		{"search-xattrs scoutfs.srch.k -p " + s.Mnt, "\n"}, {"stat -s offline_blocks " + s.On("half"), "8"},
		{"check --online " + s.Mnt, ""},
	} {
		WantText(t, s.Must(strings.Fields(c.command)...), c.want)
	}
	onlyLacksMember := func() { // the second slot is not mounted
		out, _ := v.Scoutfs("health", "-p", v.Mnt)
		WantText(t, out, "SCOUTFS WARNING: quorum_at_risk\n")
	}
	onlyLacksMember()
	if _, err := os.ReadFile(s.On("half")); !errors.Is(err, syscall.EIO) {
		t.Errorf("read of offline data: %v", err)
	}
	AwaitText(t, s.Log, "nothing can be recalled to read-only devices")
	if log := s.Log(); strings.Contains(log, "check the devices") {
		t.Errorf("the log blames the devices:\n%s", log)
	}
	if size, err := os.ReadFile(s.Status("mount_options/cache_size_mb")); string(size) != "32" {
		t.Errorf("the caches have %q MiB, %v", size, err)
	}

	WantText(t, s.Refusal("mount", "-o", "remount,rw", s.Data, s.Mnt), "its devices are read-only")
	WantText(t, s.Refusal("cluster-key", "rotate", "-p", s.Mnt), "has read-only devices")
	s.Must("mount", "-o", "remount,nosuid", s.Data, s.Mnt)
	s.MustUpgrade()
	s.Sh("[ $(cat d/f) = old ]; df .")
	NoError(t, "remount past the helper", unix.Mount("", s.Mnt, "", unix.MS_REMOUNT, ""))
	for _, name := range []string{"d/f", "new"} {
		if err := os.WriteFile(s.On(name), []byte("x"), 0o644); !errors.Is(err, syscall.EROFS) {
			t.Errorf("write to %s: %v", name, err)
		}
	}
	s.Umount()

	s.Mount().Kill()
	onlyLacksMember()
	_ = syscall.Unmount(s.Mnt, syscall.MNT_DETACH)
	s.Mount().Sh("[ $(cat d/f) = old ]")
	v.Sh("[ $(cat d/f) = new ]")
}
