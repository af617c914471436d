// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// foreground starts the volume's mount as a service does, with its log going to log, and returns
// when it is mounted.
func foreground(v *Volume, log *os.File) *exec.Cmd {
	v.T.Helper()
	c := exec.Command(Bin, append([]string{"mount", "-f"}, v.MountArgs()[1:]...)...)
	c.Stdout, c.Stderr = log, log
	if err := c.Start(); err != nil {
		v.T.Fatal(err)
	}
	for end := time.Now().Add(Limit); v.PID() == 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			_ = c.Process.Kill()
			v.T.Fatal("no mount")
		}
	}
	return c
}

// A daemon continues when the reader of its log stops, and when the reader ends.
func TestLogReader(t *testing.T) {
	v := NewVolume(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	fd := int(w.Fd())
	if err := unix.SetNonblock(fd, true); err != nil {
		t.Fatal(err)
	}
	for err == nil { // the reader has stopped, and the pipe is full
		_, err = unix.Write(fd, make([]byte, 4096))
	}
	if err := unix.SetNonblock(fd, false); err != nil {
		t.Fatal(err)
	}
	c := foreground(v, w)
	v.Sh("echo x > f; sync f")
	r.Close()
	v.Sh("echo y > g")
	if err := c.Process.Signal(unix.SIGTERM); err != nil { // which is logged
		t.Fatal(err)
	}
	if err := c.Wait(); err != nil {
		t.Errorf("daemon without a reader of its log: %v", err)
	}
	v.Mount()
	v.Sh("cat f g")
}

// terminate sends SIGTERM to the daemon and waits until its log has an answer.
func terminate(v *Volume, answer string) (pid int) {
	v.T.Helper()
	pid = v.PID()
	if err := unix.Kill(pid, unix.SIGTERM); err != nil {
		v.T.Fatal(err)
	}
	for end := time.Now().Add(Limit); !strings.Contains(v.Log(), answer); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			v.T.Fatalf("no %q in the log:\n%s", answer, v.Log())
		}
	}
	return pid
}

// After SIGTERM a mount with an open file continues, and its log names the process. When the
// process exits, the daemon commits everything and exits.
func TestTerminateBusy(t *testing.T) {
	v := NewVolume(t).Mount()
	user := exec.Command("sh", "-c", "read line; echo $line > late")
	user.Dir = v.Mnt
	in, err := user.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := user.Start(); err != nil {
		t.Fatal(err)
	}
	pid := terminate(v, fmt.Sprintf("sh (pid %d)", user.Process.Pid))
	if err := unix.Kill(pid, unix.SIGTERM); err != nil { // changes nothing
		t.Fatal(err)
	}
	v.Sh("echo x > f")
	if _, err := io.WriteString(in, "line\n"); err != nil {
		t.Fatal(err)
	}
	if err := user.Wait(); err != nil {
		t.Errorf("a program that worked when the daemon got SIGTERM: %v", err)
	}
	WaitGone(t, pid, "SIGTERM and the end of all programs")
	v.Mount()
	v.Sh("cat f late")
}

// A program that opens files only for moments also uses the mount: none of its writes reaches the
// disk below the mount point.
func TestTerminateBetweenWrites(t *testing.T) {
	v := NewVolume(t).Mount()
	stop, written := make(chan struct{}), make(chan int)
	go func() {
		for n := 0; ; n++ {
			select {
			case <-stop:
				written <- n
				return
			default:
			}
			if err := os.WriteFile(filepath.Join(v.Mnt, fmt.Sprint(n%1000)), fmt.Append(nil, n), 0o644); err != nil {
				t.Errorf("write %d: %v", n, err)
			}
		}
	}()
	pid := terminate(v, "the mount is in use")
	close(stop)
	n := <-written - 1
	WaitGone(t, pid, "SIGTERM")
	if below, err := os.ReadDir(v.Mnt); err != nil || len(below) > 0 {
		t.Errorf("%d files below the mount point, %v", len(below), err)
	}
	v.Mount()
	if b, err := os.ReadFile(filepath.Join(v.Mnt, fmt.Sprint(n%1000))); err != nil || string(b) != fmt.Sprint(n) {
		t.Errorf("last write %d: %q %v", n, b, err)
	}
}

// A forced unmount ends a daemon that waits for programs after SIGTERM.
func TestForceAfterTerminate(t *testing.T) {
	v := NewVolume(t).Mount()
	f, err := os.Create(filepath.Join(v.Mnt, "open"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	pid := terminate(v, "the mount is in use")
	v.Must("umount", "-f", v.Mnt)
	WaitGone(t, pid, "umount -f")
}
