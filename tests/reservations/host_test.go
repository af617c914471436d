// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build reservations

// Package reservations_test runs the program on the SCSI and NVMe targets of Linux. It changes the
// kernel's configuration, so it runs only in the emulated machines of scripts/guest/reservations.
package reservations_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) {
	if os.Getenv("SCOUTFS_TEST_GUEST") == "" {
		fmt.Println("these tests need an emulated machine: run make suite NAME=reservations")
		os.Exit(1)
	}
	if err := unix.Mount("configfs", "/sys/kernel/config", "configfs", 0, ""); err != nil {
		fmt.Println("mount configfs:", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// patience limits each wait. Emulation is slow.
const patience = 5 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, done func() bool) {
	t.Helper()
	for began := time.Now(); !done(); time.Sleep(200 * time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("timeout while waiting for " + what)
		}
	}
}

func try(args ...string) (string, error) {
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := try(args...)
	must(t, err)
	return out
}

func refused(t *testing.T, text string, args ...string) {
	t.Helper()
	if out, err := try(args...); err == nil || !strings.Contains(out, text) {
		t.Errorf("%s: want a failure with %q, got %v: %s", args, text, err, out)
	} else {
		t.Log(strings.TrimSpace(out))
	}
}

// host is an initiator with its two devices. Its mounts have a registry of their own, so that other
// hosts in the same machine can prove nothing about them.
type host struct {
	t          *testing.T
	meta, data string
	home, dir  string
	daemon     *exec.Cmd
	exited     chan struct{}
}

func newHost(t *testing.T, devices [2]string) *host {
	home, err := os.MkdirTemp("/run", "host")
	must(t, err)
	h := &host{t: t, meta: devices[0], data: devices[1], home: home, dir: home + "/mnt"}
	must(t, os.Mkdir(h.dir, 0o755))
	t.Cleanup(func() {
		if log := h.log(); t.Failed() {
			t.Logf("log of the mounts of %s:\n%s", h.meta, log[max(0, len(log)-6000):])
		}
		if h.daemon != nil {
			_ = h.daemon.Process.Kill() // it has exited unless the test has failed
		}
	})
	return h
}

func (h *host) log() string {
	text, _ := os.ReadFile(h.home + "/log") // there is none before a mount
	return string(text)
}

// offline returns the arguments of a command on the host's devices.
func (h *host) offline(args ...string) []string {
	return append(append([]string{"scoutfs"}, args...), h.meta, h.data)
}

func (h *host) mkfs(addrs ...string) {
	h.t.Helper()
	args := []string{"mkfs", "-A", "-f", "--no-cluster-key"}
	for slot, addr := range addrs {
		args = append(args, "-Q", fmt.Sprintf("%d,%s,%d", slot, addr, 4000+slot))
	}
	run(h.t, h.offline(args...)...)
}

func (h *host) mountArgs(program string, slot int) []string {
	return []string{
		program, "mount", "-f", "--run-dir", h.home + "/run", "--registry-dir", h.home + "/registry",
		"-o", fmt.Sprintf("metadev_path=%s,quorum_slot_nr=%d", h.meta, slot), h.data, h.dir,
	}
}

func (h *host) mount(slot int) { h.t.Helper(); h.mountWith("scoutfs", slot) }

func (h *host) mountWith(program string, slot int) {
	h.t.Helper()
	_ = unix.Unmount(h.dir, unix.MNT_DETACH) // a dead mount
	log, err := os.OpenFile(h.home+"/log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(h.t, err)
	defer log.Close()
	args := h.mountArgs(program, slot)
	daemon, exited := exec.Command(args[0], args[1:]...), make(chan struct{})
	daemon.Stderr = log
	must(h.t, daemon.Start())
	h.daemon, h.exited = daemon, exited
	go func() {
		_ = daemon.Wait() // the log has the reason
		close(exited)
	}()
	await(h.t, "a mount", func() bool {
		if h.hasExited() {
			h.t.Fatal("the daemon has exited")
		}
		var st unix.Stat_t
		return unix.Stat(h.dir, &st) == nil && st.Ino == 1
	})
}

func (h *host) hasExited() bool {
	select {
	case <-h.exited:
		return true
	default:
		return false
	}
}

func (h *host) umount() {
	h.t.Helper()
	run(h.t, "scoutfs", "umount", "--run-dir", h.home+"/run", h.dir)
	await(h.t, "the daemon to exit", h.hasExited)
}

func (h *host) health() string {
	out, _ := try("scoutfs", "health", "--json", "--run-dir", h.home+"/run", "-p", h.dir) // a warning is no error here
	return out
}

// appendLine appends a line to the file that all hosts share, and makes it durable.
func (h *host) appendLine(line string) error {
	f, err := os.OpenFile(filepath.Join(h.dir, "lines"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := fmt.Fprintln(f, line); err != nil {
		return err
	}
	return f.Sync()
}

func (h *host) expectLines(lines ...string) {
	h.t.Helper()
	text, err := os.ReadFile(filepath.Join(h.dir, "lines"))
	must(h.t, err)
	for _, line := range lines {
		if !strings.Contains("\n"+string(text), "\n"+line+"\n") {
			h.t.Errorf("the acknowledged line %q is lost", line)
		}
	}
}

// expectWrites writes an unused block of both devices past the program.
func (h *host) expectWrites(want error) {
	h.t.Helper()
	buf, err := unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	must(h.t, err)
	defer unix.Munmap(buf)
	for _, path := range []string{h.meta, h.data} {
		fd, err := unix.Open(path, unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
		must(h.t, err)
		for range 4 {
			if _, err := unix.Pwrite(fd, buf, 4096); err != want {
				h.t.Errorf("a write to %s: %v, want %v", path, err, want)
			}
		}
		must(h.t, unix.Close(fd))
	}
}

// expectFenced checks that the mount exits, and that its host stays locked out.
func (h *host) expectFenced() {
	h.t.Helper()
	await(h.t, "the fenced daemon to exit", h.hasExited)
	h.expectWrites(unix.EBADE)
	if !strings.Contains(h.log(), "this mount was fenced") {
		h.t.Error("the log does not say that the mount was fenced")
	}
}

// outlive stops the daemon of another host, which holds the lock of the shared file.
func (h *host) outlive(lost *host, name string) {
	h.t.Helper()
	must(h.t, lost.appendLine("before "+name))
	must(h.t, lost.daemon.Process.Signal(syscall.SIGSTOP))
	began, logged := time.Now(), len(h.log())
	done := make(chan error, 1)
	go func() { done <- h.appendLine("after " + name) }()
	await(h.t, "the fence", func() bool { return len(done) > 0 })
	must(h.t, <-done)
	h.t.Logf("a lost %s delayed the other host for %v:\n%s", name, time.Since(began).Round(100*time.Millisecond),
		h.log()[logged:])
	lost.expectWrites(unix.EBADE)
	must(h.t, lost.daemon.Process.Signal(syscall.SIGCONT))
	if err := lost.appendLine("late"); err == nil {
		h.t.Error("a fenced mount has acknowledged a write")
	}
	lost.expectFenced()
	h.expectLines("before "+name, "after "+name)
}
