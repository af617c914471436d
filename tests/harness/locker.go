// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"encoding/gob"
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

const TryExclusive = unix.LOCK_EX | unix.LOCK_NB

// LockCall is a system call of a locker, and its result.
type LockCall struct {
	Name    string
	Path    string
	FD, Arg int
	Lock    unix.Flock_t
	Errno   unix.Errno
}

var lockerRole = NewRole("locker", serveLocker)

// serveLocker makes the calls that it gets, one after the other.
func serveLocker(in *gob.Decoder, out *gob.Encoder) error {
	for {
		var c LockCall
		err := in.Decode(&c)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		switch c.Name {
		case "open":
			c.FD, err = unix.Open(c.Path, unix.O_RDWR|unix.O_CREAT, 0o644)
		case "dup":
			c.FD, err = unix.Dup(c.FD)
		case "close":
			err = unix.Close(c.FD)
		case "flock":
			err = unix.Flock(c.FD, c.Arg)
		case "fcntl":
			err = unix.FcntlFlock(uintptr(c.FD), c.Arg, &c.Lock)
		}
		errors.As(err, &c.Errno)
		if err := out.Encode(c); err != nil {
			return err
		}
	}
}

// Locker is a process that takes file locks on one mount.
type Locker struct {
	*Helper
	T *testing.T
	V *Volume
}

// NewLocker starts a process that locks files of a mount.
func NewLocker(t *testing.T, v *Volume) *Locker { return &Locker{StartHelper(t, lockerRole), t, v} }

// Start begins a call, and result waits for its end.
func (l *Locker) Start(c LockCall) { NoError(l.T, "send to the locker", l.In.Encode(c)) }

func (l *Locker) result() (c LockCall) {
	NoError(l.T, "answer of the locker", l.Out.Decode(&c))
	return c
}

// Do makes a call that has to end with the error want, or with none if that is 0.
func (l *Locker) Do(c LockCall, want unix.Errno) LockCall {
	l.T.Helper()
	l.Start(c)
	return l.Ends(want)
}

// Ends waits for the call that was started, which must end with want.
func (l *Locker) Ends(want unix.Errno) LockCall {
	l.T.Helper()
	got := l.result()
	if got.Errno != want {
		l.T.Errorf("%+v, want errno %d (%v)", got, want, want)
	}
	return got
}

// Open returns the descriptor of a file of the mount.
func (l *Locker) Open(name string) int { return l.Do(LockCall{Name: "open", Path: l.V.On(name)}, 0).FD }

// Close closes a descriptor.
func (l *Locker) Close(fd int) { l.Do(LockCall{Name: "close", FD: fd}, 0) }

// OpenDelegated opens a file, and locks it so often with flock that the leader delegates it.
func (l *Locker) OpenDelegated(name string) int {
	fd := l.Open(name)
	for range 2 {
		l.Do(FlockCall(fd, TryExclusive), 0)
		l.Do(FlockCall(fd, unix.LOCK_UN), 0)
	}
	return fd
}

// FlockCall describes a call of flock.
func FlockCall(fd, how int) LockCall { return LockCall{Name: "flock", FD: fd, Arg: how} }

// AwaitLockWaiters returns when n calls of the mount wait for file locks.
func (v *Volume) AwaitLockWaiters(n int) {
	v.T.Helper()
	path := strings.Replace(v.Status("file_locks"), "/sysfs/", "/debugfs/", 1)
	testenv.Await(v.T, "calls wait for file locks", func() bool {
		b, err := os.ReadFile(path)
		return err == nil && strings.Count(string(b), " waits ") == n
	})
}
