// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// No helper for the type fuse is installed. A plain umount still waits for the daemon, however the
// volume was mounted, and also if a bind mount is the last one.
func TestUmountWaitsWithoutFuseHelper(t *testing.T) {
	v := NewHost(t, false)
	// The helper announces itself, or a fast daemon would hide that umount did not wait.
	v.Prints("", `cd /sbin; test ! -e umount.fuse; helper=umount.fuseblk.scoutfs
real=$(readlink $helper); rm $helper
printf '#!/bin/sh\n[ "$2" = -l ] || echo the helper runs\nexec "%s" "$@"\n' "$real" >$helper
chmod +x $helper`)
	bound, fstab := OpenDir(t), filepath.Join(OpenDir(t), "fstab")
	own := "metadev_path=" + v.Meta + ",quorum_slot_nr=0"
	NoError(t, "fstab", os.WriteFile(fstab, fmt.Appendf(nil, "%s %s scoutfs %s 0 0\n", v.Data, v.Mnt, own), 0o644))
	byHand := fmt.Sprintf("%s mount -o %s %s %s", Bin, own, v.Data, v.Mnt)
	for _, c := range []struct{ mount, last string }{
		{byHand, v.Mnt},
		{"mount -T " + fstab + " " + v.Mnt, v.Mnt},
		{fmt.Sprintf("%s; mount --bind %s %s; umount -l %[2]s", byHand, v.Mnt, bound), bound},
	} {
		v.Prints("the helper runs", fmt.Sprintf("%s; date >%s/f; umount %[2]s", c.mount, c.last))
		if v.PID() != 0 {
			t.Errorf("%s: umount(8) returned before the daemon had exited", c.mount)
		}
		v.Prints("", "lacks TARGET= cat /run/mount/utab")
	}
	v.Prints("32", fmt.Sprintf("mount -t scoutfs -o metadev_path=%s %[1]s %s 2>/dev/null || echo $?", v.Data, v.Mnt))
}

// Only the archive agent may have a mount namespace, and systemd rates its unit as safe enough.
func TestUnitRestrictions(t *testing.T) {
	AllowTmp(t)
	out, err := Command(Limit, "systemd-analyze", "security", "--offline=true", "--threshold=49",
		"../packaging/scoutfs-archive@.service")
	NoError(t, out, err)
	hidesMounts := regexp.MustCompile(`(?m)^(Private|Protect|Proc|Bind|Root|Mount|Temporary|Dynamic|\w+Paths=).*`)
	for _, unit := range []string{"scoutfs@.service", "scoutfs-alive@.service", "scoutfs-fenced.service"} {
		text, err := os.ReadFile("../packaging/" + unit)
		NoError(t, unit, err)
		if line := hidesMounts.Find(text); line != nil || !strings.Contains(string(text), "\nNoNewPrivileges=yes\n") {
			t.Errorf("%s lacks NoNewPrivileges, or has %q", unit, line)
		}
	}
}

// The daemon logs its change of a sysctl. It makes none against the maximum or the option. The
// sysctls are files of this test, so the kernel has no limit.
func TestSettingsOfHost(t *testing.T) {
	const dir, changed = "/proc/sys/fs/fuse/", "default_request_timeout from=9 to=0"
	NoError(t, "tmpfs", unix.Mount("tmpfs", "/proc/sys/fs", "tmpfs", 0, ""))
	NoError(t, "mkdir", os.Mkdir(dir, 0o755))
	for _, c := range []struct{ most, options, logged string }{
		{"0\n", "", changed},
		{"0\n", "nohostchanges", "the option nohostchanges), which leaves a limit"},
		{"7\n", "", "max_request_timeout is 7 s"},
	} {
		settings := map[string]string{"default_request_timeout": "9\n", "max_request_timeout": c.most}
		for name, value := range settings {
			NoError(t, name, os.WriteFile(dir+name, []byte(value), 0o644))
		}
		v := NewVolume(t)
		v.Options = c.options
		v.Mount().Sh("date >f")
		v.Umount()
		log := v.Log()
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
