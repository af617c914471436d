// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// overwriters are programs that request exclusive use of a device and then destroy its contents.
var overwriters = [][]string{{"mkfs.ext4", "-q", "-F"}, {"wipefs", "-a"}, {"blkdiscard"}}

// keptFrom checks that no other program can take the devices of a mounted volume.
func keptFrom(v *Volume, when string, programs ...[]string) {
	v.T.Helper()
	for _, dev := range []string{v.Meta, v.Data} {
		for _, p := range programs {
			if out, err := Command(Limit, p[0], append(p[1:], dev)...); err == nil {
				v.T.Errorf("%s: %s overwrites %s: %s", when, p[0], dev, out)
			}
		}
	}
}

// Programs that would overwrite the devices of a mounted volume cannot open them until the last
// mount of the host has ended. Other mounts, also those of containers with a /dev of their own,
// and losetup still work.
func TestDevicesAreClaimed(t *testing.T) {
	v := LoopVolume(t)
	v.Mount()
	v.Sh("echo text > file; sync file")
	keptFrom(v, "one mount", overwriters...)

	dev := OpenDir(t)
	for _, name := range []string{"meta", "data"} {
		from := map[string]string{"meta": v.Meta, "data": v.Data}[name]
		if out, err := Command(Limit, "cp", "-a", from, filepath.Join(dev, name)); err != nil {
			t.Fatalf("node: %v %s", err, out)
		}
	}
	far := &Volume{T: t, Meta: filepath.Join(dev, "meta"), Data: filepath.Join(dev, "data"), Mnt: v.Mnt + "-far",
		Slot: -1, Run: filepath.Join(dev, "run"),
		Flags: []string{"--registry-dir=" + filepath.Join(dev, "registry")}}
	NoError(t, "mkdir", os.Mkdir(far.Mnt, 0o755))
	v.Peers = append(v.Peers, far)
	far.Mount()
	if got := far.Sh("cat file"); got != "text\n" {
		t.Errorf("on the second mount: %q", got)
	}
	Refused(t, []string{"in use", "scoutfs umount " + v.Mnt},
		"mkfs", "-f", "-A", "-Q", "0,127.0.0.1,1234", v.Meta, v.Data)
	Refused(t, []string{"in use", "scoutfs umount " + v.Mnt},
		"change-quorum-config", "-Q", "0,127.0.0.1,1234", "-F", v.Meta)

	v.Kill()
	began := time.Now()
	testenv.Await(t, "the second mount keeps the devices", func() bool {
		return strings.Count(far.Log(), "keeps other programs from the device") == 2
	})
	t.Logf("taken over after %v", time.Since(began))
	keptFrom(v, "after the first daemon was killed", overwriters...)
	v.Mount()
	far.Umount()
	testenv.Await(t, "the first mount keeps the devices", func() bool {
		return strings.Count(v.Log(), "keeps other programs from the device") == 2
	})
	keptFrom(v, "after the second mount has left", overwriters...)
	v.Sh("grep -x text file")
	v.Umount()
	v.Check()

	free, err := os.OpenFile(v.Meta, os.O_RDONLY|os.O_EXCL, 0)
	if err != nil {
		t.Fatalf("unmounted device: %v", err)
	}
	free.Close()
}

// Mounts and the commands for unmounted volumes refuse a device that another program has claimed,
// and name the program.
func TestForeignDevice(t *testing.T) {
	v := LoopVolume(t)
	foreign := Unformatted(t, 1<<30, 1<<30)
	foreign.Damaged = true
	foreign.Attach()
	if out, err := Command(Limit,
		"sh", "-c", "mkfs.ext4 -q "+foreign.Data+" && mount "+foreign.Data+" "+foreign.Mnt); err != nil {
		t.Fatalf("ext4: %v %s", err, out)
	}
	t.Cleanup(func() { _, _ = Command(Limit, "umount", foreign.Mnt) })
	why := []string{foreign.Data + " is in use: mounted on " + foreign.Mnt + " (ext4)"}
	Refused(t, why, MountWith("metadev_path="+v.Meta+",quorum_slot_nr=0", foreign.Data, v.Mnt)...)
	Refused(t, why, MountWith("metadev_path="+foreign.Data+",quorum_slot_nr=0", v.Data, v.Mnt)...)
	Refused(t, why, "mkfs", "-f", "-A", "-Q", "0,127.0.0.1,1234", v.Meta, foreign.Data)
	Refused(t, why, "prepare-empty-data-device", "-f", v.Meta, foreign.Data)
	Refused(t, why, "change-quorum-config", "-Q", "0,127.0.0.1,1234", "-F", foreign.Data)
	v.Mount()
}
