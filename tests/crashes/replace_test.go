// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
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

// A daemon that is killed before its mount is attached has to exit by itself, since no directory
// leads to the mount.
func TestKillBeforeAttach(t *testing.T) {
	for i := range 8 {
		v := NewVolume(t)
		daemon := exec.Command(Bin, append(v.MountArgs(), "-f")...)
		log, err := daemon.StderrPipe()
		MustSucceed(t, "pipe", err)
		MustSucceed(t, "start", daemon.Start())
		for lines := bufio.NewScanner(log); lines.Scan() && !strings.Contains(lines.Text(), "requests come over"); {
		}
		time.Sleep(time.Duration(i) * 500 * time.Microsecond)
		NoError(t, "kill", daemon.Process.Kill())
		ended := EndOf(daemon)
		testenv.Await(t, "the daemon exits", func() bool {
			_ = unix.Unmount(v.Mnt, unix.MNT_FORCE|unix.MNT_DETACH) // the mount may have been attached
			select {
			case <-ended:
				return true
			default:
				return false
			}
		})
	}
}
