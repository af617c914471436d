// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// A program retries its writes while a dead mount is replaced: none reaches the disk below the
// mount point. The new mount has the options of a first one.
func TestReplaceDeadMount(t *testing.T) {
	if err := unix.MoveMount(-1, "", -1, "", 0x200); err == unix.EINVAL || err == unix.ENOSYS {
		t.Skip("MOVE_MOUNT_BENEATH needs Linux 6.5")
	}
	v := NewVolume(t)
	state := func() string {
		out, err := Command(Limit, "findmnt", "-n", "-o", "SOURCE,FSTYPE,VFS-OPTIONS,FS-OPTIONS", v.Mnt)
		NoError(t, out, err)
		return out
	}
	for _, v.Options = range []string{
		"nosuid,nodev,noexec,noatime,sync,dirsync,lazytime,nosymfollow", "ro,strictatime,nodiratime",
	} {
		v.Mount()
		want := state()
		v.Kill()
		var stop atomic.Bool
		var writer sync.WaitGroup
		writer.Go(func() {
			for !stop.Load() {
				_ = unix.Mkdir(v.On("dir"), 0o755)
			}
		})
		out, err := v.Scoutfs(v.MountArgs()...)
		stop.Store(true)
		writer.Wait()
		NoError(t, out, err)
		if got := state(); got != want || strings.Count(got, "\n") != 1 {
			t.Errorf("mounted as\n%swant\n%s", got, want)
		}
		v.Umount()
		if below, err := os.ReadDir(v.Mnt); err != nil || len(below) > 0 {
			t.Fatalf("%d files below the mount point, %v", len(below), err)
		}
	}
}
