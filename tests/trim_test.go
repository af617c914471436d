// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

// allocatedMiB is how much of an image file is not holes.
func allocatedMiB(t *testing.T, image string) int64 {
	t.Helper()
	st, err := os.Stat(image)
	noError(t, "stat", err)
	return st.Sys().(*syscall.Stat_t).Blocks * 512 >> 20
}

const comeAndGo = `head -c 1M /dev/zero | tr '\0' x > kept
	dd if=/dev/zero of=gone bs=1M count=8 conv=fsync status=none; truncate -s 0 gone; sync gone`

const keptIsIntact = `test "$(dd if=kept bs=1M iflag=direct status=none | tr -dc x | wc -c)" = 1048576`

func TestFstrim(t *testing.T) {
	for _, loops := range []bool{false, true} {
		t.Run(fmt.Sprint("loop devices=", loops), func(t *testing.T) {
			v := newVolume(t)
			image := v.data
			if loops {
				v.loops()
			}
			v.mount().sh(comeAndGo)
			v.refuses("setpriv --reuid 65534 fstrim "+v.mnt, "not permitted")
			v.refuses("fstrim -o 16G "+v.mnt, "Invalid argument")
			ro := v.mnt + "-ro"
			v.sh("mkdir " + ro)
			v.refuses(fmt.Sprintf("mount -o bind,ro %s %s; trap 'umount %[2]s' EXIT; fstrim %[2]s", v.mnt, ro),
				"Read-only")
			if out := v.sh("fstrim -v -o 8G -l 3M -m 1M ."); !strings.Contains(out, "(3145728 bytes)") {
				t.Errorf("fstrim of a range: %s", out)
			}
			before := allocatedMiB(t, image)
			v.sh("fstrim .; " + keptIsIntact)
			if after := allocatedMiB(t, image); before < 9 || after != 1 {
				t.Errorf("the image has %d MiB before fstrim, and %d after it", before, after)
			}
		})
	}
}

// A leader of release 0.2 refuses fstrim, and a member of it returns its blocks for one.
func TestFstrimBesideRelease(t *testing.T) {
	t.Run("release leads", func(t *testing.T) {
		ours, _ := mountBeside02(t, true)
		ours.refuses("fstrim "+ours.mnt, "not supported")
		if log := ours.log(); !strings.Contains(log, "upgrade the leader") {
			t.Errorf("the log gives no reason:\n%s", log)
		}
	})
	t.Run("release follows", func(t *testing.T) {
		ours, theirs := mountBeside02(t, false)
		theirs.sh(comeAndGo)
		ours.sh("fstrim .; " + keptIsIntact)
		if n := allocatedMiB(t, ours.data); n != 1 {
			t.Errorf("the image has %d MiB after fstrim", n)
		}
	})
}
