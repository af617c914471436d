// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// startSleeper starts a process that waits for its input, and returns when that process runs.
func startSleeper(t *testing.T, as *syscall.Credential) *exec.Cmd {
	t.Helper()
	c := exec.Command("cat", "-")
	c.Dir, c.SysProcAttr = "/proc", &syscall.SysProcAttr{Credential: as}
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = c.Process.Kill(), c.Wait() })
	if _, err := in.Write([]byte{0}); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestProcess(t *testing.T) {
	p := Process(startSleeper(t, nil).Process.Pid)
	if all, err := All(); !slices.Contains(all, p) {
		t.Errorf("All = %v, %v: %d is missing", all, err, p)
	}
	if name, err := p.Name(); name != "cat" {
		t.Errorf("Name = %q, %v", name, err)
	}
	if args, err := p.Args(); !slices.Equal(args, []string{"cat", "-"}) {
		t.Errorf("Args = %q, %v", args, err)
	}
	if threads, err := p.Threads(); !slices.Equal(threads, []Process{p}) {
		t.Errorf("Threads = %v, %v", threads, err)
	}
	if ns := p.Namespace("mnt"); ns == "" || ns != Current.Namespace("mnt") {
		t.Errorf("Namespace = %q, ours is %q", ns, Current.Namespace("mnt"))
	}
	s, err := p.Status()
	if s.Leader != p || s.InnermostPID != int(p) || int(s.FileUID) != os.Geteuid() || s.PeakResident == 0 {
		t.Errorf("Status = %+v, %v", s, err)
	}
	if paths := p.PathsInUse(); !slices.Contains(paths, "/proc") || !slices.Contains(paths, "/dev/null") {
		t.Errorf("PathsInUse = %q", paths)
	}
	if _, err := Process(0).State(); err == nil {
		t.Error("process 0 has a state")
	}
}

func TestDescriptorsAndMaps(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(dir + "/a b")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, list := range []func() ([]Descriptor, error){Current.Descriptors, ThreadDescriptors} {
		if open, err := list(); !slices.Contains(open, Descriptor{int(f.Fd()), f.Name()}) {
			t.Errorf("%s is not in %v, %v", f.Name(), open, err)
		}
	}
	fd, err := unix.MemfdCreate("mapped", unix.MFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	b, err := unix.Mmap(fd, 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(b) }()
	st, err := cachedStat(fd)
	if err != nil || !Current.MapsFileOf(devName(st.Dev_major, st.Dev_minor)) || Current.MapsFileOf("4095:1") {
		t.Errorf("MapsFileOf is wrong, or: %v", err)
	}
}

func TestState(t *testing.T) {
	c := startSleeper(t, nil)
	p := Process(c.Process.Pid)
	dir, err := unix.Open(p.Path(""), unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(dir)
	first, err := p.State()
	if err != nil || first != (State{Start: first.Start}) || HasExited(dir) {
		t.Fatalf("a process that sleeps: %+v, %v", first, err)
	}
	for _, step := range []struct {
		signal syscall.Signal
		event  int
		want   State
	}{
		{unix.SIGSTOP, unix.WSTOPPED, State{Start: first.Start, Stopped: true}},
		{unix.SIGKILL, unix.WEXITED, State{Start: first.Start, Exited: true}},
	} {
		if err := c.Process.Signal(step.signal); err != nil {
			t.Fatal(err)
		}
		for unix.Waitid(unix.P_PID, int(p), new(unix.Siginfo), step.event|unix.WNOWAIT, nil) == unix.EINTR {
		}
		if got, err := p.State(); got != step.want || HasExited(dir) != step.want.Exited {
			t.Errorf("after %v: %+v, %v", step.signal, got, err)
		}
	}
}
