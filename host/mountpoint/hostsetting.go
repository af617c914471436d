// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/process"
)

// hostChangesForbidden holds for the whole process, because the status trees and the bell of a
// mount are FUSE connections too.
var hostChangesForbidden atomic.Bool

// ForbidHostChanges makes each later [HostSetting.Change] of this process fail.
func ForbidHostChanges() { hostChangesForbidden.Store(true) }

// HostSetting is a sysctl or a module parameter that the kernel reads while a mount starts. It is
// locked until Close, or mounts would take each other's temporary value for that of the host. See
// doc/guide/security.md#forbid-changes-to-the-host.
type HostSetting struct {
	Value string // the host's own value, without the newline; empty if the kernel lacks the setting

	path    string
	file    *os.File
	openErr error // why the setting cannot be changed

	guard    *exec.Cmd // nil unless the setting is changed
	lifeline *os.File  // the guard restores Value when this pipe closes
}

// OpenHostSetting locks and reads a setting.
func OpenHostSetting(path string) *HostSetting {
	s := &HostSetting{path: path}
	if s.file, s.openErr = os.OpenFile(path, os.O_RDWR, 0); s.openErr == nil {
		s.openErr = lockFile(s.file)
	}
	s.Value = readSetting(path)
	return s
}

func readSetting(path string) string {
	text, _ := os.ReadFile(path) // older kernels lack the file
	return strings.TrimSpace(string(text))
}

// IsContested reports whether another process keeps the setting locked, and so may change it at any
// moment.
func (s *HostSetting) IsContested() bool { return s.openErr == unix.EWOULDBLOCK }

// CanChange returns an error that says why Change would fail.
func (s *HostSetting) CanChange() error {
	if hostChangesForbidden.Load() {
		return errors.New("the mount has the option nohostchanges")
	}
	return s.openErr
}

// guardScript waits until its input closes, and then writes its argument to descriptor 3. It shares
// the lock of that descriptor, so no other mount can see the value that it replaces.
const guardScript = `read -r _; echo "$1" >&3`

// Change gives the setting a value until Close, or until this process dies.
func (s *HostSetting) Change(value string, log *slog.Logger) error {
	if err := s.CanChange(); err != nil {
		return err
	}
	if err := s.startGuard(); err != nil {
		return fmt.Errorf("start the process that restores it after a crash: %w", err)
	}
	log.Info("changing a setting of the host while the mount starts; the option nohostchanges forbids that",
		"setting", s.path, "from", s.Value, "to", value)
	_, err := s.file.WriteAt([]byte(value+"\n"), 0)
	return err
}

func (s *HostSetting) startGuard() error {
	input, lifeline, err := os.Pipe()
	if err != nil {
		return err
	}
	defer input.Close()
	guard := &exec.Cmd{
		Path: "/bin/sh", Args: []string{"sh", "-c", guardScript, "sh", s.Value}, Env: []string{}, Dir: "/",
		Stdin: input, ExtraFiles: []*os.File{s.file},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}, // a signal to our process group must not reach it
	}
	if err := process.Start(guard); err != nil {
		lifeline.Close()
		return err
	}
	s.guard, s.lifeline = guard, lifeline
	return nil
}

// Close restores the value of the host and unlocks the setting. It may be called again.
func (s *HostSetting) Close() {
	if s.guard != nil {
		if _, err := s.file.WriteAt([]byte(s.Value+"\n"), 0); err == nil {
			_ = s.guard.Process.Kill() // otherwise the guard makes a second attempt
		}
		s.lifeline.Close()
		_ = s.guard.Wait() // it reports the kill
		s.guard = nil
	}
	s.file.Close()
}

// lockTries is how often lockFile asks for a lock, 10 ms apart. Tests raise it.
var lockTries = 500

// WaitForHostLocks makes mounts wait for the locks that all mounts of a host share, where they
// would otherwise soon go on without io_uring or without their device number. It is for tests.
func WaitForHostLocks() { lockTries, numberLockWait = 6000, time.Minute }

// lockFile waits for the lock of a file for five seconds at most.
func lockFile(f *os.File) (err error) {
	for range lockTries {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return err
}
