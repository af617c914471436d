// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// All forms in which administrators use mount(8) and umount(8) work, whether libfuse's mount
// helper is installed or not.
func TestMountForms(t *testing.T) {
	for _, fuse3 := range []bool{false, true} {
		t.Run(fmt.Sprintf("fuse3=%v", fuse3), func(t *testing.T) { testMountForms(t, NewHost(t, fuse3)) })
	}
}

func testMountForms(t *testing.T, v *Volume) {
	own := "metadev_path=" + v.Meta + ",quorum_slot_nr=0"
	state := "findmnt -nv -t fuseblk.scoutfs -o SOURCE,VFS-OPTIONS " + v.Mnt + " | tr -s ' '"
	for _, typ := range []string{"scoutfs", "fuse.scoutfs", "fuseblk.scoutfs"} {
		mount := fmt.Sprintf("mount -t %s -o 'users,exec,noatime,%s' %s %s", typ, own, v.Data, v.Mnt)
		v.Prints("", strings.Replace(mount, "mount", "mount --fake", 1)+"; lacks "+v.Mnt+" cat /proc/mounts")
		v.Prints("", mount)
		v.Prints(v.Data+" rw,nosuid,nodev,noatime", state)
		v.Prints("", "mount -o remount,ro "+v.Mnt)
		v.Refuses("touch "+v.Mnt+"/f", "Read-only")
		v.Prints("", "mount -o remount,rw "+v.Mnt+" && touch "+v.Mnt+"/f")
		v.Prints(v.Data+" rw,nosuid,nodev,noatime", state)
		v.Refuses("mount -o remount,data_prealloc_blocks=8 "+v.Mnt, "data_prealloc_blocks", "2048")
		v.Refuses("mount -o remount,noatme "+v.Mnt, "noatme", "did you mean noatime?")
		v.Prints("", "umount "+v.Mnt)
		if v.PID() != 0 {
			t.Error("umount(8) returned before the daemon had exited")
		}
	}
	v.Prints("",
		fmt.Sprintf("mount -t scoutfs -o "+
			"'%s,lazytime,iversion,nosymfollow,strictatime,mand,nofail,X-x,x-x=y,comment=a b' %s %s",
			own, v.Data, v.Mnt))
	v.Prints("rw,nosymfollow rw,lazytime",
		"findmnt -n -o VFS-OPTIONS,FS-OPTIONS "+v.Mnt+" | cut -d, -f 1-3 | tr -s ' '")
	v.Prints("", "exec 9< "+v.Mnt+"/f && umount -l "+v.Mnt)
	awaitEnd(t, v)
	v.Prints("", fmt.Sprintf("mount --namespace /proc/$$/ns/mnt -t scoutfs -o %s %s %s && umount --namespace "+
		"/proc/$$/ns/mnt %[3]s", own, v.Data, v.Mnt))
}

// awaitEnd waits until the daemon of v has ended by itself.
func awaitEnd(t *testing.T, v *Volume) {
	t.Helper()
	testenv.Await(t, "the daemon exits", func() bool { return v.PID() == 0 })
}

// mount(8) mounts an entry of /etc/fstab once, even if it was mounted by other means.
func TestFstab(t *testing.T) {
	v := NewHost(t, true)
	fstab, link := filepath.Join(filepath.Dir(v.Meta), "fstab"), filepath.Join(filepath.Dir(v.Meta), "link")
	NoError(t, "link", os.Symlink(v.Data, link))
	line := fmt.Sprintf("%s %s scoutfs metadev_path=%s,quorum_slot_nr=0,data_prealloc_blocks=8,_netdev,nofail,noatime,"+
		"x-systemd.mount-timeout=10min 0 0\n", link, v.Mnt, v.Meta)
	NoError(t, "fstab", os.WriteFile(fstab, []byte(line), 0o644))
	once := "mount -a -T " + fstab + " && mount -a -T " + fstab + " && findmnt -n -o FSTYPE " + v.Mnt
	byHand := fmt.Sprintf("%s mount -o metadev_path=%s,quorum_slot_nr=0,data_prealloc_blocks=8 %s %s && ", Bin,
		v.Meta, link, v.Mnt)
	for _, first := range []string{"", "mount -T " + fstab + " " + v.Mnt + " && ", byHand} {
		v.Prints("fuseblk.scoutfs", first+once)
		v.Refuses("mount -T "+fstab+" "+v.Mnt, "already a mount point")
		v.Prints("", "echo 16 > $(echo /run/scoutfs/sysfs/*/mount_options/data_prealloc_blocks)")
		v.Prints("", fmt.Sprintf("mount -T %s -o remount,ro %s && umount -a -t fuseblk.scoutfs", fstab, v.Mnt))
		if v.PID() != 0 {
			t.Error("umount(8) returned before the daemon had exited")
		}
	}
}

// The program's own command takes the same options. A remount keeps those that it does not name.
func TestRemount(t *testing.T) {
	v := NewVolume(t)
	v.Options = "nosuid,noatime"
	own := "metadev_path=" + v.Meta + ",quorum_slot_nr=0"
	Refused(t, []string{"c2", "unknown option"}, MountWith(own+",context=a:b:c:s0:c1,c2", v.Data, v.Mnt)...)
	if _, err := os.Stat("/sys/fs/selinux/enforce"); err != nil {
		Refused(t, []string{`context="a:b:c:s0:c1,c2"`, "SELinux is not active"},
			MountWith(own+`,context="a:b:c:s0:c1,c2"`, v.Data, v.Mnt)...)
	}
	v.Mount()
	v.Sh("echo x > f")
	remount := func(how string) []string { return MountWith("remount,"+how, v.Data, v.Mnt) }
	f, err := os.OpenFile(v.Mnt+"/f", os.O_WRONLY, 0)
	NoError(t, "open", err)
	Refused(t, []string{"busy", "open for writing"}, remount("ro")...)
	NoError(t, "close", f.Close())
	for _, how := range []string{"ro", "rw"} {
		v.Must(remount(how)...)
		out, err := Command(Limit, "findmnt", "-n", "-o", "VFS-OPTIONS", v.Mnt)
		if want := how + ",nosuid,noatime"; err != nil || strings.TrimSpace(out) != want {
			t.Errorf("options %q %v, want %s", out, err, want)
		}
	}
	Refused(t, []string{"noacl", "cannot be changed"}, remount("noacl")...)
	Refused(t, []string{"no volume is mounted"}, MountWith("remount,ro", v.Data, "/proc")...)
}
