// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// Linux 6.15 and later can limit how long a daemon may take for a request, and end its whole connection when
// one takes longer. A request here may rightly wait for hours: for offline data, a lock or a leader. The limits are
// read when the reply to INIT arrives, and then hold for as long as the connection does, so they are
// switched off for that moment.

// timeLimits are the sysctls. A reply that asks for a limit of its own, up to 18 hours, replaces the first, not the second.
var timeLimits = []string{"/proc/sys/fs/fuse/default_request_timeout", "/proc/sys/fs/fuse/max_request_timeout"}

var noLimit = []byte("0\n")

// TimeLimit is one that is set.
type TimeLimit struct {
	file  *os.File
	value []byte
}

// Path is the file of the sysctl.
func (l TimeLimit) Path() string { return l.file.Name() }

// OpenTimeLimits returns those that are set, after it has made sure that they can be changed. They are locked
// until RestoreTimeLimits, or mounts would restore each other's zero.
func OpenTimeLimits() (set []TimeLimit, err error) {
	for _, path := range timeLimits {
		l, err := openTimeLimit(path)
		if err != nil {
			RestoreTimeLimits(set)
			return nil, err
		}
		if l.file != nil {
			set = append(set, l)
		}
	}
	return set, nil
}

// openTimeLimit is OpenTimeLimits for one. It has no file if there is no limit.
func openTimeLimit(path string) (l TimeLimit, err error) {
	l.file, err = os.OpenFile(path, os.O_RDWR, 0)
	if err == nil {
		err = LockFile(l.file)
	}
	var readErr error
	if l.value, readErr = os.ReadFile(path); readErr != nil || bytes.Equal(l.value, noLimit) {
		l.file.Close()
		return TimeLimit{}, nil // also on older kernels
	}
	if err == nil {
		_, err = l.file.WriteAt(l.value, 0)
	}
	if err != nil {
		l.file.Close()
		return l, fmt.Errorf("fs.fuse.%s is %s s, and cannot be switched off for this mount (%w)", filepath.Base(path), bytes.TrimSpace(l.value), err)
	}
	return l, nil
}

// lockTries is how often LockFile asks for a lock, 10 ms apart. Tests raise it.
var lockTries = 500

// WaitForHostLocks makes mounts wait for the locks that all mounts of a host share, where they
// would otherwise soon go on without io_uring or without their device number. It is for tests.
func WaitForHostLocks() { lockTries, numberLockWait = 6000, time.Minute }

// LockFile waits for the lock of a file for five seconds at most.
func LockFile(f *os.File) (err error) {
	for range lockTries {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return err
}

// LiftTimeLimits switches the limits off until RestoreTimeLimits.
func LiftTimeLimits(set []TimeLimit) {
	for _, l := range set {
		_, _ = l.file.WriteAt(noLimit, 0) // it took its old value just now
	}
}

// RestoreTimeLimits gives the limits their old values, and unlocks them.
func RestoreTimeLimits(set []TimeLimit) {
	for _, l := range set {
		_, _ = l.file.WriteAt(l.value, 0)
		l.file.Close()
	}
}

// CheckTimeLimits is an error that says what to do if the kernel ends mounts whose requests take long, and
// a mount cannot prevent that.
func CheckTimeLimits() error {
	set, err := OpenTimeLimits()
	RestoreTimeLimits(set)
	if err != nil {
		return fmt.Errorf("%w: the kernel ends the mount when a request waits longer, for archived data, a lock or a leader; set it to 0 before you mount", err)
	}
	return nil
}
