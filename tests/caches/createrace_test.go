// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestCreateMeetsOtherMount: a name that another mount makes between the kernel's lookup and its
// create is opened like any name that exists.
func TestCreateMeetsOtherMount(t *testing.T) {
	nodes := NewCluster(t, 2)
	there, here := nodes[0], nodes[1]
	if strings.TrimSpace(there.Sh("cat "+there.Status("quorum/is_leader"))) != "1" {
		there, here = here, there
	}
	const text = "echo text >new; chmod "
	for _, c := range []struct {
		name, make string
		flags      int
		want       error
		left       string
	}{
		{"secret", text + "600 new", unix.O_RDONLY, unix.EACCES, "text\n"},
		{"read only", text + "644 new", unix.O_WRONLY | unix.O_TRUNC, unix.EACCES, "text\n"},
		{"truncated", text + "666 new", unix.O_WRONLY | unix.O_TRUNC, nil, ""},
		{"link", text + "666 new; mv new target; ln -s target new", unix.O_RDWR | unix.O_TRUNC, nil, ""},
		{"directory", "mkdir new", unix.O_RDONLY, unix.EISDIR, ""},
	} {
		there.Sh("chmod 777 .; " + c.make)
		raced, err := openWhileRenamed(t, here, there, c.name, c.flags)
		for ; !raced; raced, err = openWhileRenamed(t, here, there, c.name, c.flags) {
			NoError(t, "remove", os.Remove(there.On(c.name)))
		}
		left, _ := os.ReadFile(there.On(c.name))
		if err != c.want || string(left) != c.left {
			t.Errorf("%s: open returns %v and leaves %q, want %v and %q", c.name, err, left, c.want, c.left)
		}
	}
}

// openWhileRenamed opens a name with O_CREAT as an ordinary user. The kernel believes that the name
// is missing, but the leader's mount gets the lock first, and renames "new" to it. raced is false
// if the open has overtaken the rename.
func openWhileRenamed(t *testing.T, here, leader *Volume, name string, flags int) (raced bool, err error) {
	looked := make(chan error)
	goAsUser(func() { // the kernel then has all that it needs before the create, including ACLs
		_ = unix.Stat(here.On(name), new(unix.Stat_t))
		looked <- unix.Stat(here.On(name), new(unix.Stat_t))
	})
	WantErr(t, "stat", <-looked, unix.ENOENT)
	pid, waits := here.PID(), leader.Status("counters/lock_wait")
	asked, err := os.ReadFile(waits)
	NoError(t, "counter", err)
	Suspend(t, pid)
	renamed, opened, thread := make(chan error, 1), make(chan error, 1), make(chan int, 1)
	go func() {
		renamed <- unix.Renameat2(0, leader.On("new"), 0, leader.On(name), unix.RENAME_NOREPLACE)
	}()
	NoError(t, "rename waits", Until(func() bool {
		now, _ := os.ReadFile(waits)
		return !bytes.Equal(now, asked) || len(renamed) > 0
	}))
	goAsUser(func() {
		thread <- unix.Gettid()
		fd, err := unix.Open(here.On(name), flags|unix.O_CREAT|unix.O_CLOEXEC, 0o666)
		if err == nil {
			unix.Close(fd)
		}
		opened <- err
	})
	tid := <-thread
	NoError(t, "open waits", Until(func() bool { return WaitsIn(tid, unix.SYS_OPENAT) }))
	NoError(t, "continue", unix.Kill(pid, unix.SIGCONT))
	if err = <-renamed; err != unix.EEXIST {
		NoError(t, "rename", err)
	}
	return err != unix.EEXIST, <-opened
}

// goAsUser runs fn on a thread that uses files as an ordinary user, and exits afterwards.
func goAsUser(fn func()) {
	go func() {
		runtime.LockOSThread()
		_ = unix.Setfsuid(1234) // the call reports no failure
		fn()
	}()
}
