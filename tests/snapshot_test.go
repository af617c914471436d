// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// snapshot copies the devices of a volume to read-only loop devices, and returns a place to mount
// them with the volume's options.
func (v *volume) snapshot() *volume {
	t, dir := v.t, openDir(v.t)
	s := &volume{
		t: t, meta: filepath.Join(dir, "meta"), data: filepath.Join(dir, "data"), mnt: filepath.Join(dir, "mnt"),
		slot: v.slot, run: runDir, options: "ro,cache_size_mb=32",
	}
	noError(t, "mkdir", os.Mkdir(s.mnt, 0o755))
	if out, err := command(limit, "cp", "--sparse=always", v.meta, v.data, dir); err != nil {
		t.Fatalf("cp: %v %s", err, out)
	}
	for _, path := range []*string{&s.meta, &s.data} {
		out, err := command(limit, "losetup", "--read-only", "--find", "--show", *path)
		if err != nil {
			t.Fatalf("losetup: %v %s", err, out)
		}
		*path = strings.TrimSpace(out)
		t.Cleanup(func() { _, _ = command(limit, "losetup", "--detach", *path) })
	}
	t.Cleanup(s.cleanup)
	return s
}

// TestSnapshot mounts read-only copies of the devices beside the live volume, which has a key and
// two slots.
func TestSnapshot(t *testing.T) {
	v := formatCluster(t, 2, "127.0.0")[0].mount()
	v.sh(`mkdir d; echo old > d/f; setfattr -n user.a -v b d/f; setfattr -n scoutfs.srch.k -v v d/f
		setfattr -n scoutfs.totl.t.1.2.3 -v 7 d/f; head -c 64k /dev/zero | tr '\0' x > half; sync half`)
	version := strings.TrimSpace(v.must("stat", "-s", "data_version", v.on("half")))
	v.must("release", "-V", version, "-o", "32K", "-l", "32K", v.on("half"))
	dirty := v.snapshot()
	wantText(t, dirty.refusal(dirty.mountArgs()...), "was not unmounted cleanly")
	v.umount()
	s := v.snapshot()
	v.mount().sh("echo new > d/f; sync d/f")

	s.enter = newNamespace(t).enter() // without any address
	s.mount().enter = nil
	s.sh(`[ $(cat d/f) = old ]; [ $(getfattr --only-values -n user.a d/f) = b ]; flock d/f true; sync -f .; df .
		[ $(dd if=half bs=32k count=1 status=none | tr -d x | wc -c) = 0 ]`)
	for _, c := range []struct{ command, want string }{
		{"find " + s.mnt, "d/f"}, {"du " + s.mnt, s.mnt}, {"df -p " + s.mnt, "MetaData"},
		{"health -p " + s.mnt, "OK"}, {"quorum-status -p " + s.mnt, "read-only"},
		{"walk-inodes meta_seq 0 -1 -p " + s.mnt, "\n3 "}, {"read-xattr-totals -p " + s.mnt, "1.2.3 = 7, 1"},
		{"search-xattrs scoutfs.srch.k -p " + s.mnt, "\n"}, {"stat -s offline_blocks " + s.on("half"), "8"},
		{"check --online " + s.mnt, ""},
	} {
		wantText(t, s.must(strings.Fields(c.command)...), c.want)
	}
	onlyLacksMember := func() { // the second slot is not mounted
		out, _ := v.scoutfs("health", "-p", v.mnt)
		wantText(t, out, "SCOUTFS WARNING: quorum_at_risk\n")
	}
	onlyLacksMember()
	if _, err := os.ReadFile(s.on("half")); !errors.Is(err, syscall.EIO) {
		t.Errorf("read of offline data: %v", err)
	}
	awaitText(t, s.log, "nothing can be recalled to read-only devices")
	if log := s.log(); strings.Contains(log, "check the devices") {
		t.Errorf("the log blames the devices:\n%s", log)
	}
	if size, err := os.ReadFile(s.status("mount_options/cache_size_mb")); string(size) != "32" {
		t.Errorf("the caches have %q MiB, %v", size, err)
	}

	wantText(t, s.refusal("mount", "-o", "remount,rw", s.data, s.mnt), "its devices are read-only")
	wantText(t, s.refusal("cluster-key", "rotate", "-p", s.mnt), "has read-only devices")
	s.must("mount", "-o", "remount,nosuid", s.data, s.mnt)
	s.mustUpgrade()
	s.sh("[ $(cat d/f) = old ]; df .")
	noError(t, "remount past the helper", unix.Mount("", s.mnt, "", unix.MS_REMOUNT, ""))
	for _, name := range []string{"d/f", "new"} {
		if err := os.WriteFile(s.on(name), []byte("x"), 0o644); !errors.Is(err, syscall.EROFS) {
			t.Errorf("write to %s: %v", name, err)
		}
	}
	s.umount()

	s.mount().kill()
	onlyLacksMember()
	_ = syscall.Unmount(s.mnt, syscall.MNT_DETACH)
	s.mount().sh("[ $(cat d/f) = old ]")
	v.sh("[ $(cat d/f) = new ]")
}
