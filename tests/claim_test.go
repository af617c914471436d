// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// overwriters are programs that request exclusive use of a device and then destroy its contents.
var overwriters = [][]string{{"mkfs.ext4", "-q", "-F"}, {"wipefs", "-a"}, {"blkdiscard"}}

// keptFrom checks that no other program can take the devices of a mounted volume.
func (v *volume) keptFrom(when string, programs ...[]string) {
	v.t.Helper()
	for _, dev := range []string{v.meta, v.data} {
		for _, p := range programs {
			if out, err := command(limit, p[0], append(p[1:], dev)...); err == nil {
				v.t.Errorf("%s: %s overwrites %s: %s", when, p[0], dev, out)
			}
		}
	}
}

// Programs that would overwrite the devices of a mounted volume cannot open them until the last
// mount of the host has ended. Other mounts, also those of containers with a /dev of their own,
// and losetup still work.
func TestDevicesAreClaimed(t *testing.T) {
	v := loopVolume(t)
	v.mount()
	v.sh("echo text > file; sync file")
	v.keptFrom("one mount", overwriters...)

	dev := openDir(t)
	for _, name := range []string{"meta", "data"} {
		from := map[string]string{"meta": v.meta, "data": v.data}[name]
		if out, err := command(limit, "cp", "-a", from, filepath.Join(dev, name)); err != nil {
			t.Fatalf("node: %v %s", err, out)
		}
	}
	far := &volume{t: t, meta: filepath.Join(dev, "meta"), data: filepath.Join(dev, "data"), mnt: v.mnt + "-far",
		slot: -1, run: filepath.Join(dev, "run"),
		flags: []string{"--registry-dir=" + filepath.Join(dev, "registry")}}
	noError(t, "mkdir", os.Mkdir(far.mnt, 0o755))
	v.peers = append(v.peers, far)
	far.mount()
	if got := far.sh("cat file"); got != "text\n" {
		t.Errorf("on the second mount: %q", got)
	}
	refused(t, []string{"in use", "scoutfs umount " + v.mnt},
		"mkfs", "-f", "-A", "-Q", "0,127.0.0.1,1234", v.meta, v.data)
	refused(t, []string{"in use", "scoutfs umount " + v.mnt},
		"change-quorum-config", "-Q", "0,127.0.0.1,1234", "-F", v.meta)

	v.kill()
	began := time.Now()
	testenv.Await(t, "the second mount keeps the devices", func() bool {
		return strings.Count(far.log(), "keeps other programs from the device") == 2
	})
	t.Logf("taken over after %v", time.Since(began))
	v.keptFrom("after the first daemon was killed", overwriters...)
	v.mount()
	far.umount()
	testenv.Await(t, "the first mount keeps the devices", func() bool {
		return strings.Count(v.log(), "keeps other programs from the device") == 2
	})
	v.keptFrom("after the second mount has left", overwriters...)
	v.sh("grep -x text file")
	v.umount()
	v.check()

	free, err := os.OpenFile(v.meta, os.O_RDONLY|os.O_EXCL, 0)
	if err != nil {
		t.Fatalf("unmounted device: %v", err)
	}
	free.Close()
}

// Mounts and the commands for unmounted volumes refuse a device that another program has claimed,
// and name the program.
func TestForeignDevice(t *testing.T) {
	v := loopVolume(t)
	foreign := unformatted(t, 1<<30, 1<<30)
	foreign.damaged = true
	foreign.attach()
	if out, err := command(limit,
		"sh", "-c", "mkfs.ext4 -q "+foreign.data+" && mount "+foreign.data+" "+foreign.mnt); err != nil {
		t.Fatalf("ext4: %v %s", err, out)
	}
	t.Cleanup(func() { _, _ = command(limit, "umount", foreign.mnt) })
	why := []string{foreign.data + " is in use: mounted on " + foreign.mnt + " (ext4)"}
	refused(t, why, mountWith("metadev_path="+v.meta+",quorum_slot_nr=0", foreign.data, v.mnt)...)
	refused(t, why, mountWith("metadev_path="+foreign.data+",quorum_slot_nr=0", v.data, v.mnt)...)
	refused(t, why, "mkfs", "-f", "-A", "-Q", "0,127.0.0.1,1234", v.meta, foreign.data)
	refused(t, why, "prepare-empty-data-device", "-f", v.meta, foreign.data)
	refused(t, why, "change-quorum-config", "-Q", "0,127.0.0.1,1234", "-F", foreign.data)
	v.mount()
}
