// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// newHost is a mount namespace with or without fuse3, and a volume that is mounted there.
func newHost(t *testing.T, fuse3 bool) *volume {
	t.Helper()
	var more []string
	if fuse3 {
		more = []string{filepath.Join(openDir(t), "mount.fuse")}
		err := os.WriteFile(more[0], []byte("#!/bin/sh\necho \"mount.fuse knows no scoutfs: $*\" >&2; exit 1\n"), 0o755)
		noError(t, "mount.fuse", err)
	}
	enter := newMountNamespace(t, more...)
	v := newVolume(t)
	v.enter = enter
	return v
}

// prints runs a script on the host of v, which must succeed and print want.
func (v *volume) prints(want, script string) {
	v.t.Helper()
	out, err := runIn(v.enter, script)
	if err != nil || strings.TrimSpace(out) != want {
		v.t.Errorf("%s: %v\n%s\nwant %q", script, err, out, want)
	}
}

// refuses runs a script on the host of v, which must fail with the words in its output.
func (v *volume) refuses(script string, words ...string) {
	v.t.Helper()
	out, err := runIn(v.enter, script)
	out, _, _ = strings.Cut(out, failureMark) // The failed command itself may contain the words.
	if err == nil || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(out, w) }) {
		v.t.Errorf("%s: %v\n%s\nwant a failure with %q", script, err, out, words)
	}
}

// All forms in which administrators use mount(8) and umount(8) work, whether libfuse's mount
// helper is installed or not.
func TestMountForms(t *testing.T) {
	for _, fuse3 := range []bool{false, true} {
		t.Run(fmt.Sprintf("fuse3=%v", fuse3), func(t *testing.T) { testMountForms(t, newHost(t, fuse3)) })
	}
}

func testMountForms(t *testing.T, v *volume) {
	own := "metadev_path=" + v.meta + ",quorum_slot_nr=0"
	state := "findmnt -n -t fuseblk.scoutfs -o SOURCE,VFS-OPTIONS " + v.mnt + " | tr -s ' '"
	for _, typ := range []string{"scoutfs", "fuse.scoutfs", "fuseblk.scoutfs"} {
		mount := fmt.Sprintf("mount -t %s -o 'users,exec,noatime,%s' %s %s", typ, own, v.data, v.mnt)
		v.prints("", strings.Replace(mount, "mount", "mount --fake", 1)+"; lacks "+v.mnt+" cat /proc/mounts")
		v.prints("", mount)
		v.prints(v.data+" rw,nosuid,nodev,noatime", state)
		v.prints("", "mount -o remount,ro "+v.mnt)
		v.refuses("touch "+v.mnt+"/f", "Read-only")
		v.prints("", "mount -o remount,rw "+v.mnt+" && touch "+v.mnt+"/f")
		v.prints(v.data+" rw,nosuid,nodev,noatime", state)
		v.refuses("mount -o remount,data_prealloc_blocks=8 "+v.mnt, "data_prealloc_blocks", "2048")
		v.refuses("mount -o remount,noatme "+v.mnt, "noatme", "did you mean noatime?")
		v.prints("", "umount "+v.mnt)
		if v.pid() != 0 {
			t.Error("umount(8) returned before the daemon had exited")
		}
	}
	v.prints("",
		fmt.Sprintf("mount -t scoutfs -o "+
			"'%s,lazytime,iversion,nosymfollow,strictatime,mand,nofail,X-x,x-x=y,comment=a b' %s %s",
			own, v.data, v.mnt))
	v.prints("rw,nosymfollow rw,lazytime",
		"findmnt -n -o VFS-OPTIONS,FS-OPTIONS "+v.mnt+" | cut -d, -f 1-3 | tr -s ' '")
	v.prints("", "exec 9< "+v.mnt+"/f && umount -l "+v.mnt)
	awaitEnd(t, v)
	v.prints("", fmt.Sprintf("mount --namespace /proc/$$/ns/mnt -t scoutfs -o %s %s %s && umount --namespace "+
		"/proc/$$/ns/mnt %[3]s", own, v.data, v.mnt))
}

// awaitEnd waits until the daemon of v has ended by itself.
func awaitEnd(t *testing.T, v *volume) {
	t.Helper()
	testenv.Await(t, "the daemon exits", func() bool { return v.pid() == 0 })
}

// mount(8) mounts an entry of /etc/fstab once, even if it was mounted by other means.
func TestFstab(t *testing.T) {
	v := newHost(t, true)
	fstab, link := filepath.Join(filepath.Dir(v.meta), "fstab"), filepath.Join(filepath.Dir(v.meta), "link")
	noError(t, "link", os.Symlink(v.data, link))
	line := fmt.Sprintf("%s %s scoutfs metadev_path=%s,quorum_slot_nr=0,data_prealloc_blocks=8,_netdev,nofail,noatime,"+
		"x-systemd.mount-timeout=10min 0 0\n", link, v.mnt, v.meta)
	noError(t, "fstab", os.WriteFile(fstab, []byte(line), 0o644))
	once := "mount -a -T " + fstab + " && mount -a -T " + fstab + " && findmnt -n -o FSTYPE " + v.mnt
	byHand := fmt.Sprintf("%s mount -o metadev_path=%s,quorum_slot_nr=0,data_prealloc_blocks=8 %s %s && ", bin,
		v.meta, link, v.mnt)
	for _, first := range []string{"", "mount -T " + fstab + " " + v.mnt + " && ", byHand} {
		v.prints("fuseblk.scoutfs", first+once)
		v.prints("", "echo 16 > $(echo /run/scoutfs/sysfs/*/mount_options/data_prealloc_blocks)")
		v.prints("", fmt.Sprintf("mount -T %s -o remount,ro %s && umount -a -t fuseblk.scoutfs", fstab, v.mnt))
		if v.pid() != 0 {
			t.Error("umount(8) returned before the daemon had exited")
		}
	}
}

// The program's own command takes the same options. A remount keeps those that it does not name.
func TestRemount(t *testing.T) {
	v := newVolume(t)
	v.options = "nosuid,noatime"
	own := "metadev_path=" + v.meta + ",quorum_slot_nr=0"
	refused(t, []string{"c2", "unknown option"}, mountWith(own+",context=a:b:c:s0:c1,c2", v.data, v.mnt)...)
	if _, err := os.Stat("/sys/fs/selinux/enforce"); err != nil {
		refused(t, []string{`context="a:b:c:s0:c1,c2"`, "SELinux is not active"},
			mountWith(own+`,context="a:b:c:s0:c1,c2"`, v.data, v.mnt)...)
	}
	v.mount()
	v.sh("echo x > f")
	remount := func(how string) []string { return mountWith("remount,"+how, v.data, v.mnt) }
	f, err := os.OpenFile(v.mnt+"/f", os.O_WRONLY, 0)
	noError(t, "open", err)
	refused(t, []string{"busy", "open for writing"}, remount("ro")...)
	noError(t, "close", f.Close())
	for _, how := range []string{"ro", "rw"} {
		v.must(remount(how)...)
		out, err := command(limit, "findmnt", "-n", "-o", "VFS-OPTIONS", v.mnt)
		if want := how + ",nosuid,noatime"; err != nil || strings.TrimSpace(out) != want {
			t.Errorf("options %q %v, want %s", out, err, want)
		}
	}
	refused(t, []string{"noacl", "cannot be changed"}, remount("noacl")...)
	refused(t, []string{"no volume is mounted"}, mountWith("remount,ro", v.data, "/proc")...)
}
