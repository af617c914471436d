// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// kill ends the daemon like a crash, and waits until the kernel has closed its devices. On a busy
// host that can take longer than commands wait for it. The dead mount stays, as after a real crash.
func (v *volume) kill() {
	v.t.Helper()
	locks := ridLocks(v.pid())
	v.killProcess()
	testenv.Await(v.t, "the kernel drops the locks of the killed daemon", func() bool {
		held, err := os.ReadFile("/proc/locks")
		isHeld := func(lock string) bool { return strings.Contains(string(held), lock) }
		return err == nil && !slices.ContainsFunc(locks, isHeld)
	})
}

// killProcess is kill without the wait for the devices.
func (v *volume) killProcess() {
	v.t.Helper()
	pid := v.pid()
	if pid == 0 {
		v.t.Fatal("no daemon to kill")
	}
	// A daemon that waits for a cluster lock has not begun the lookup, and can be killed.
	for try := 0; try < 200 && lacksAnchor(pid); try++ {
		time.Sleep(5 * time.Millisecond)
	}
	if err := unix.Kill(pid, unix.SIGKILL); err != nil {
		v.t.Fatal(err)
	}
	for unix.Kill(pid, 0) == nil {
		time.Sleep(5 * time.Millisecond)
	}
}

// lacksAnchor reports whether a new daemon still has to look up its anchor. If it is killed during
// that call, it exits only after a forced unmount: see doc/design/transport.md.
func lacksAnchor(pid int) bool {
	return slices.ContainsFunc(fdInfos(pid), func(info string) bool {
		return strings.Contains(info, "fanotify flags:") && !strings.Contains(info, "fanotify ino:")
	})
}

// fdInfos returns what /proc says about each descriptor of a process.
func fdInfos(pid int) (infos []string) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fdinfo/*", pid))
	for _, file := range files {
		info, _ := os.ReadFile(file) // the process may have closed it
		infos = append(infos, string(info))
	}
	return infos
}

// ridLock matches the file and the range of a lock at an offset that only a random id leads to.
var ridLock = regexp.MustCompile(`(?m)^lock:.* OFDLCK .*( \S+ [6-9]\d{18} \d+)$`)

// ridLocks returns the locks by which a daemon shows that it lives, as /proc/locks prints them.
func ridLocks(pid int) (locks []string) {
	for _, info := range fdInfos(pid) {
		for _, m := range ridLock.FindAllStringSubmatch(info, -1) {
			locks = append(locks, m[1])
		}
	}
	return locks
}

// copyFiles returns copies of a process's descriptors whose link in /proc starts with kind.
func copyFiles(t *testing.T, pid int, kind string) (fds []int) {
	t.Helper()
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(process)
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, link := range links {
		if to, _ := os.Readlink(link); !strings.HasPrefix(to, kind) {
			continue
		}
		theirs, _ := strconv.Atoi(filepath.Base(link))
		fd, err := unix.PidfdGetfd(process, theirs, 0)
		if err == unix.EBADF {
			continue // the process has closed it meanwhile
		}
		if noError(t, "pidfd_getfd", err) {
			fds = append(fds, fd)
		}
	}
	return fds
}

func closeFiles(fds []int) {
	for _, fd := range fds {
		unix.Close(fd)
	}
}

// TestMountBeforeRingsClose: a new mount starts while the kernel still has the rings of a killed
// daemon. The dead mount then answers ECANCELED instead of ENOTCONN.
func TestMountBeforeRingsClose(t *testing.T) {
	v := newVolume(t).mount()
	v.sh("echo kept > f; sync f")
	if locks := ridLocks(v.pid()); len(locks) != 2 {
		t.Errorf("the daemon has the locks %q, want one on each device", locks)
	}
	rings := copyFiles(t, v.pid(), "anon_inode:[io_uring]")
	v.killProcess()
	time.AfterFunc(time.Second, func() { closeFiles(rings) })
	v.mount().sh(`[ "$(cat f)" = kept ]`)
}

// The kernel may keep the files of a killed daemon for long, as on a busy host. Meanwhile health
// reports the dead mount although it does not answer, and a new mount waits for the devices.
func TestKilledDaemonKeepsItsFiles(t *testing.T) {
	v := newVolume(t).mount()
	v.sh("echo kept > f; sync f")
	connections, devices := copyFiles(t, v.pid(), "/dev/fuse"), copyFiles(t, v.pid(), v.meta)
	if len(connections) == 0 || len(devices) == 0 {
		t.Fatalf("the daemon has the connections %v and the devices %v", connections, devices)
	}
	v.killProcess()
	out, _ := command(limit, bin, "health", "--run-dir="+v.run)
	closeFiles(connections)
	if !strings.HasPrefix(out, "SCOUTFS CRITICAL: dead_mount") {
		t.Errorf("health says %q", out)
	}
	time.AfterFunc(5*time.Second, func() { closeFiles(devices) })
	v.mount().sh(`[ "$(cat f)" = kept ]`)
}
