// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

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

// Kill ends the daemon like a crash, and waits until the kernel has closed its devices. On a busy
// host that can take longer than commands wait for it. The dead mount stays, as after a real crash.
func (v *Volume) Kill() {
	v.T.Helper()
	locks := RidLocks(v.PID())
	v.KillProcess()
	testenv.Await(v.T, "the kernel drops the locks of the killed daemon", func() bool {
		held, err := os.ReadFile("/proc/locks")
		isHeld := func(lock string) bool { return strings.Contains(string(held), lock) }
		return err == nil && !slices.ContainsFunc(locks, isHeld)
	})
}

// KillProcess is kill without the wait for the devices.
func (v *Volume) KillProcess() {
	v.T.Helper()
	pid := v.PID()
	if pid == 0 {
		v.T.Fatal("no daemon to kill")
	}
	// A daemon that waits for a cluster lock has not begun the lookup, and can be killed.
	for try := 0; try < 200 && LacksAnchor(pid); try++ {
		time.Sleep(5 * time.Millisecond)
	}
	if err := unix.Kill(pid, unix.SIGKILL); err != nil {
		v.T.Fatal(err)
	}
	for unix.Kill(pid, 0) == nil {
		time.Sleep(5 * time.Millisecond)
	}
}

// LacksAnchor reports whether a new daemon still has to look up its anchor. If it is killed during
// that call, it exits only after a forced unmount: see doc/design/transport.md.
func LacksAnchor(pid int) bool {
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

// RidLocks returns the locks by which a daemon shows that it lives, as /proc/locks prints them.
func RidLocks(pid int) (locks []string) {
	for _, info := range fdInfos(pid) {
		for _, m := range ridLock.FindAllStringSubmatch(info, -1) {
			locks = append(locks, m[1])
		}
	}
	return locks
}

// CopyFiles returns copies of a process's descriptors whose link in /proc starts with kind.
func CopyFiles(t *testing.T, pid int, kind string) (fds []int) {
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
		if NoError(t, "pidfd_getfd", err) {
			fds = append(fds, fd)
		}
	}
	return fds
}

// CloseFiles closes descriptors.
func CloseFiles(fds []int) {
	for _, fd := range fds {
		unix.Close(fd)
	}
}

// Until waits for a condition.
func Until(holds func() bool) error {
	if !testenv.Until(Limit, holds) {
		return os.ErrDeadlineExceeded
	}
	return nil
}

// WaitsIn reports whether a thread sleeps in a system call.
func WaitsIn(thread, call int) bool {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", thread))
	return strings.HasPrefix(string(b), fmt.Sprint(call, " "))
}

// Suspend stops all threads of a daemon. A thread that waits for the daemon's own mount, as one
// does just after mounting, cannot stop before it has its reply. So the daemon continues between
// attempts.
func Suspend(t *testing.T, pid int) {
	t.Helper()
	signal := func(s unix.Signal) {
		if pid == 0 || unix.Kill(pid, s) != nil {
			t.Fatalf("there is no daemon %d to stop", pid)
		}
	}
	NoError(t, "stop", Until(func() bool {
		signal(unix.SIGSTOP)
		if testenv.Until(Slowness*250*time.Millisecond, func() bool { return isStopped(pid) }) {
			return true
		}
		signal(unix.SIGCONT)
		return false
	}))
}

// isStopped reports whether a signal has stopped all threads of a process.
func isStopped(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	for _, path := range threads {
		if b, err := os.ReadFile(path); err == nil && !strings.Contains(string(b), "\nState:\tT") {
			return false
		}
	}
	return len(threads) > 0
}

// KillWithRecords runs a script whose last change is synced, and kills the daemon before it commits
// that. On a slow host that takes several tries, so the script must be repeatable.
func (v *Volume) KillWithRecords(script string) {
	v.T.Helper()
	for range 10 {
		v.Sh("touch .; sync .; " + script)
		v.Kill()
		if strings.Contains(v.Must("check", v.Meta, v.Data), "which the next mount replays") {
			return
		}
		v.Mount()
	}
	v.T.Fatal("the killed daemon has left no intent records")
}
