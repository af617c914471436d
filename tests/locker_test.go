// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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

// lockCall is a system call of a locker, and its result.
type lockCall struct {
	Name    string
	Path    string
	FD, Arg int
	Lock    unix.Flock_t
	Errno   unix.Errno
}

// on returns the call for another descriptor.
func (c lockCall) on(fd int) lockCall {
	c.FD = fd
	return c
}

var lockerRole = newRole("locker", serveLocker)

// serveLocker makes the calls that it gets, one after the other.
func serveLocker(in *gob.Decoder, out *gob.Encoder) error {
	for {
		var c lockCall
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

// locker is a process that takes file locks on one mount.
type locker struct {
	*helper
	t *testing.T
	v *volume
}

func newLocker(t *testing.T, v *volume) *locker { return &locker{startHelper(t, lockerRole), t, v} }

// start begins a call, and result waits for its end.
func (l *locker) start(c lockCall) { noError(l.t, "send to the locker", l.in.Encode(c)) }

func (l *locker) result() (c lockCall) {
	noError(l.t, "answer of the locker", l.out.Decode(&c))
	return c
}

// do makes a call that has to end with the error want, or with none if that is 0.
func (l *locker) do(c lockCall, want unix.Errno) lockCall {
	l.t.Helper()
	l.start(c)
	return l.ends(want)
}

func (l *locker) ends(want unix.Errno) lockCall {
	l.t.Helper()
	got := l.result()
	if got.Errno != want {
		l.t.Errorf("%+v, want errno %d (%v)", got, want, want)
	}
	return got
}

func (l *locker) open(name string) int { return l.do(lockCall{Name: "open", Path: l.v.on(name)}, 0).FD }
func (l *locker) dup(fd int) int       { return l.do(lockCall{Name: "dup", FD: fd}, 0).FD }
func (l *locker) close(fd int)         { l.do(lockCall{Name: "close", FD: fd}, 0) }

// openDelegated opens a file, and locks it so often with flock that the leader delegates it.
func (l *locker) openDelegated(name string) int {
	fd := l.open(name)
	for range 2 {
		l.do(flockCall(fd, tryExclusive), 0)
		l.do(flockCall(fd, unix.LOCK_UN), 0)
	}
	return fd
}

func flockCall(fd, how int) lockCall { return lockCall{Name: "flock", FD: fd, Arg: how} }

func rangeCall(fd, cmd int, kind int16, start, length int64) lockCall {
	return lockCall{Name: "fcntl", FD: fd, Arg: cmd, Lock: unix.Flock_t{Type: kind, Start: start, Len: length}}
}

// awaitLockWaiters returns when n calls of the mount wait for file locks.
func (v *volume) awaitLockWaiters(n int) {
	v.t.Helper()
	path := strings.Replace(v.status("file_locks"), "/sysfs/", "/debugfs/", 1)
	testenv.Await(v.t, "calls wait for file locks", func() bool {
		b, err := os.ReadFile(path)
		return err == nil && strings.Count(string(b), " waits ") == n
	})
}
