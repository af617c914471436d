// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// A program retries its writes while a dead mount is replaced: none reaches the disk below the
// mount point. The new mount has the options of a first one.
func TestReplaceDeadMount(t *testing.T) {
	if err := unix.MoveMount(-1, "", -1, "", 0x200); err == unix.EINVAL || err == unix.ENOSYS {
		t.Skip("MOVE_MOUNT_BENEATH needs Linux 6.5")
	}
	v := newVolume(t)
	state := func() string {
		out, err := command(limit, "findmnt", "-n", "-o", "SOURCE,FSTYPE,VFS-OPTIONS,FS-OPTIONS", v.mnt)
		noError(t, out, err)
		return out
	}
	for _, v.options = range []string{
		"nosuid,nodev,noexec,noatime,sync,dirsync,lazytime,nosymfollow", "ro,strictatime,nodiratime",
	} {
		v.mount()
		want := state()
		v.kill()
		var stop atomic.Bool
		var writer sync.WaitGroup
		writer.Go(func() {
			for !stop.Load() {
				_ = unix.Mkdir(v.on("dir"), 0o755)
			}
		})
		out, err := v.scoutfs(v.mountArgs()...)
		stop.Store(true)
		writer.Wait()
		noError(t, out, err)
		if got := state(); got != want || strings.Count(got, "\n") != 1 {
			t.Errorf("mounted as\n%swant\n%s", got, want)
		}
		v.umount()
		if below, err := os.ReadDir(v.mnt); err != nil || len(below) > 0 {
			t.Fatalf("%d files below the mount point, %v", len(below), err)
		}
	}
}
