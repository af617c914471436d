// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCreateMeetsOtherMount: a name that another mount makes between the kernel's lookup and its
// create is opened like any name that exists.
func TestCreateMeetsOtherMount(t *testing.T) {
	nodes := newCluster(t, 2)
	there, here := nodes[0], nodes[1]
	if strings.TrimSpace(there.sh("cat "+there.status("quorum/is_leader"))) != "1" {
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
		there.sh("chmod 777 .; " + c.make)
		err := openWhileRenamed(t, here, there, c.name, c.flags)
		left, _ := os.ReadFile(there.on(c.name))
		if err != c.want || string(left) != c.left {
			t.Errorf("%s: open returns %v and leaves %q, want %v and %q", c.name, err, left, c.want, c.left)
		}
	}
}

// openWhileRenamed opens a name with O_CREAT as an ordinary user. The kernel believes that the name
// is missing, but the leader's mount gets the lock first, and renames "new" to it.
func openWhileRenamed(t *testing.T, here, leader *volume, name string, flags int) error {
	_, err := os.Stat(here.on(name))
	wantErr(t, "stat", err, unix.ENOENT)
	pid, asked := here.pid(), leader.counters("lock_wait")[0]
	noError(t, "stop", unix.Kill(pid, unix.SIGSTOP))
	noError(t, "stop", until(func() bool { return isStopped(pid) }))
	renamed, opened, thread := make(chan error, 1), make(chan error, 1), make(chan int, 1)
	go func() { renamed <- unix.Rename(leader.on("new"), leader.on(name)) }()
	noError(t, "rename waits", until(func() bool { return leader.counters("lock_wait")[0] > asked || len(renamed) > 0 }))
	go func() {
		runtime.LockOSThread() // so the thread exits with its ids
		_, _ = unix.SetfsuidRetUid(1234)
		thread <- unix.Gettid()
		fd, err := unix.Open(here.on(name), flags|unix.O_CREAT|unix.O_CLOEXEC, 0o666)
		if err == nil {
			unix.Close(fd)
		}
		opened <- err
	}()
	tid := <-thread
	noError(t, "open waits", until(func() bool { return waitsIn(tid, unix.SYS_OPENAT) }))
	noError(t, "continue", unix.Kill(pid, unix.SIGCONT))
	noError(t, "rename", <-renamed)
	return <-opened
}
