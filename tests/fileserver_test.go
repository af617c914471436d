// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"strings"
	"testing"
)

// Each change is the last one before the daemon is killed, so no other can have committed it.
func TestSyncOptionsSurviveKill(t *testing.T) {
	source := t.TempDir()
	_, err := bashIn(source, "mkdir -p tree/a; echo data >tree/a/f")
	noError(t, "make a tree", err)
	names := [][2]string{
		{"mkdir d", "test -d d"},
		{"mv old new", "test -e new"},
		{"ln new hard", "test hard -ef new"},
		{"ln -s new soft", "test -L soft"},
		{"mkfifo pipe", "test -p pipe"},
		{"rm hard", "test ! -e hard"},
		{"rmdir d", "test ! -e d"},
		{bin + " cp -r " + source + "/tree .", "cmp tree/a/f " + source + "/tree/a/f"},
		{bin + " rm -r tree", "test ! -e tree"},
	}
	inodes := [][2]string{
		{"chmod 600 old", "test $(stat -c %a old) = 600"},
		{"setfattr -n user.a -v 1 old", "getfattr -n user.a old"},
		{"truncate -s 2 old", "test $(stat -c %s old) = 2"},
		{"fallocate -l 8192 old", "test $(stat -c %s old) = 8192"},
		{"echo x >>old", "test $(stat -c %s old) = 8194"},
		{"echo y | dd of=old conv=notrunc", "test $(head -c 1 old) = y"},
		{"mv old new", "test -e new"},
	}
	for option, changes := range map[string][][2]string{"dirsync": names, "sync": inodes} {
		t.Run(option, func(t *testing.T) {
			v := newVolume(t)
			v.options = option
			v.mount().sh("echo data >old; sync old")
			for _, c := range changes {
				v.sh(c[0])
				v.kill()
				if _, err := v.mount().trySh(c[1]); err != nil {
					t.Fatalf("the daemon's death has taken back %q: %v", c[0], err)
				}
			}
		})
	}
}

// Each script works on a mount without the option, and fails with it.
func TestRestrictingOptions(t *testing.T) {
	v := newVolume(t).mount()
	v.sh("chmod 755 .; cp /usr/bin/id id; chmod 4755 id; mknod null c 1 3; ln -s id link")
	remount := func(option string) { v.must("mount", "-o", "remount,"+option, v.data, v.mnt) }
	remount("suid,dev")
	for option, script := range map[string]string{
		"nosuid":      "test $(setpriv --reuid 4001 ./id -u) = 0",
		"nodev":       "echo >null",
		"noexec":      "./id",
		"nosymfollow": "cmp link id",
	} {
		v.sh(script)
		remount(option)
		if _, err := v.trySh(script); err == nil {
			t.Errorf("%q works with %s", script, option)
		}
		remount(strings.TrimPrefix(option, "no"))
	}
}

func TestRemountRefusesDirsync(t *testing.T) {
	v := newVolume(t).mount()
	v.refuses(bin+" mount -o remount,dirsync "+v.data+" "+v.mnt, "dirsync only for a new mount")
}

func TestExportShowsWhatIsOffline(t *testing.T) {
	v := newVolume(t)
	v.options = "export"
	plain := v.newPeer("")
	v.mount()
	plain.mount()
	copies, destination := t.TempDir(), t.TempDir()
	v.sh("seq 100000 >f; cp f " + copies + "/want; " + bin + " archive init --to " + destination + " .")
	v.must("archive", "run", "--now", v.mnt)
	blocks := func(on *volume, want string) {
		t.Helper()
		on.prints(want, "stat -c %b "+on.on("f"))
	}
	const online = "1152"
	for _, by := range []*volume{v, plain} {
		blocks(v, online)
		by.must("archive", "release", by.on("f"))
		blocks(v, "1")
		blocks(plain, online)
		by.must("archive", "stage", by.on("f"))
	}
	blocks(v, online)
	v.must("archive", "release", v.on("f"))
	v.sh(bin + " cp f " + copies + "/got; cmp " + copies + "/got " + copies + "/want")
}
