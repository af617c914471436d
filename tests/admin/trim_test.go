// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
)

// allocatedMiB is how much of an image file is not holes.
func allocatedMiB(t *testing.T, image string) int64 {
	t.Helper()
	st, err := os.Stat(image)
	NoError(t, "stat", err)
	return st.Sys().(*syscall.Stat_t).Blocks * 512 >> 20
}

func TestFstrim(t *testing.T) {
	for _, loops := range []bool{false, true} {
		t.Run(fmt.Sprint("loop devices=", loops), func(t *testing.T) {
			v := NewVolume(t)
			image := v.Data
			if loops {
				v.Loops()
			}
			v.Mount().Sh(ComeAndGo)
			v.Refuses("setpriv --reuid 65534 fstrim "+v.Mnt, "not permitted")
			v.Refuses("fstrim -o 16G "+v.Mnt, "Invalid argument")
			ro := v.Mnt + "-ro"
			v.Sh("mkdir " + ro)
			v.Refuses(fmt.Sprintf("mount -o bind,ro %s %s; trap 'umount %[2]s' EXIT; fstrim %[2]s", v.Mnt, ro),
				"Read-only")
			if out := v.Sh("fstrim -v -o 8G -l 3M -m 1M ."); !strings.Contains(out, "(3145728 bytes)") {
				t.Errorf("fstrim of a range: %s", out)
			}
			before := allocatedMiB(t, image)
			v.Sh("fstrim .; " + KeptIsIntact)
			if after := allocatedMiB(t, image); before < 9 || after != 1 {
				t.Errorf("the image has %d MiB before fstrim, and %d after it", before, after)
			}
		})
	}
}

// A leader of release 0.2 refuses fstrim, and a member of it returns its blocks for one.
func TestFstrimBesideRelease(t *testing.T) {
	t.Run("release leads", func(t *testing.T) {
		ours, _ := MountBeside02(t, true)
		ours.Refuses("fstrim "+ours.Mnt, "not supported")
		if log := ours.Log(); !strings.Contains(log, "upgrade the leader") {
			t.Errorf("the log gives no reason:\n%s", log)
		}
	})
	t.Run("release follows", func(t *testing.T) {
		ours, theirs := MountBeside02(t, false)
		theirs.Sh(ComeAndGo)
		ours.Sh("fstrim .; " + KeptIsIntact)
		if n := allocatedMiB(t, ours.Data); n != 1 {
			t.Errorf("the image has %d MiB after fstrim", n)
		}
	})
}
