// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// No helper for the type fuse is installed. A plain umount still waits for the daemon, however the
// volume was mounted, and also if a bind mount is the last one.
func TestUmountWaitsWithoutFuseHelper(t *testing.T) {
	v := newHost(t, false)
	// The helper announces itself, or a fast daemon would hide that umount did not wait.
	v.prints("", `cd /sbin; test ! -e umount.fuse; helper=umount.fuseblk.scoutfs
real=$(readlink $helper); rm $helper
printf '#!/bin/sh\n[ "$2" = -l ] || echo the helper runs\nexec "%s" "$@"\n' "$real" >$helper
chmod +x $helper`)
	bound, fstab := openDir(t), filepath.Join(openDir(t), "fstab")
	own := "metadev_path=" + v.meta + ",quorum_slot_nr=0"
	noError(t, "fstab", os.WriteFile(fstab, fmt.Appendf(nil, "%s %s scoutfs %s 0 0\n", v.data, v.mnt, own), 0o644))
	byHand := fmt.Sprintf("%s mount -o %s %s %s", bin, own, v.data, v.mnt)
	for _, c := range []struct{ mount, last string }{
		{byHand, v.mnt},
		{"mount -T " + fstab + " " + v.mnt, v.mnt},
		{fmt.Sprintf("%s; mount --bind %s %s; umount -l %[2]s", byHand, v.mnt, bound), bound},
	} {
		v.prints("the helper runs", fmt.Sprintf("%s; date >%s/f; umount %[2]s", c.mount, c.last))
		if v.pid() != 0 {
			t.Errorf("%s: umount(8) returned before the daemon had exited", c.mount)
		}
		v.prints("", "lacks TARGET= cat /run/mount/utab")
	}
	v.prints("32", fmt.Sprintf("mount -t scoutfs -o metadev_path=%s %[1]s %s 2>/dev/null || echo $?", v.data, v.mnt))
}

// Only the archive agent may have a mount namespace, and systemd rates its unit as safe enough.
func TestUnitRestrictions(t *testing.T) {
	allowTmp(t)
	out, err := command(limit, "systemd-analyze", "security", "--offline=true", "--threshold=49",
		"../packaging/scoutfs-archive@.service")
	noError(t, out, err)
	hidesMounts := regexp.MustCompile(`(?m)^(Private|Protect|Proc|Bind|Root|Mount|Temporary|Dynamic|\w+Paths=).*`)
	for _, unit := range []string{"scoutfs@.service", "scoutfs-alive@.service", "scoutfs-fenced.service"} {
		text, err := os.ReadFile("../packaging/" + unit)
		noError(t, unit, err)
		if line := hidesMounts.Find(text); line != nil || !strings.Contains(string(text), "\nNoNewPrivileges=yes\n") {
			t.Errorf("%s lacks NoNewPrivileges, or has %q", unit, line)
		}
	}
}

// The daemon logs its change of a sysctl. It makes none against the maximum or the option. The
// sysctls are files of this test, so the kernel has no limit.
func TestSettingsOfHost(t *testing.T) {
	const dir, changed = "/proc/sys/fs/fuse/", "default_request_timeout from=9 to=0"
	noError(t, "tmpfs", unix.Mount("tmpfs", "/proc/sys/fs", "tmpfs", 0, ""))
	noError(t, "mkdir", os.Mkdir(dir, 0o755))
	for _, c := range []struct{ most, options, logged string }{
		{"0\n", "", changed},
		{"0\n", "nohostchanges", "the option nohostchanges), which leaves a limit"},
		{"7\n", "", "max_request_timeout is 7 s"},
	} {
		settings := map[string]string{"default_request_timeout": "9\n", "max_request_timeout": c.most}
		for name, value := range settings {
			noError(t, name, os.WriteFile(dir+name, []byte(value), 0o644))
		}
		v := newVolume(t)
		v.options = c.options
		v.mount().sh("date >f")
		v.umount()
		log := v.log()
		if !strings.Contains(log, c.logged) || strings.Contains(log, changed) != (c.logged == changed) ||
			c.options != "" && strings.Contains(log, "changing a setting") {
			t.Errorf("%+v: the log is\n%s", c, log)
		}
		for name, value := range settings {
			if got, err := os.ReadFile(dir + name); err != nil || string(got) != value {
				t.Errorf("%+v: %s is %q afterwards: %v", c, name, got, err)
			}
		}
	}
}
