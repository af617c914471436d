// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// on returns the call for another descriptor.
func on(c LockCall, fd int) LockCall {
	c.FD = fd
	return c
}

func dup(l *Locker, fd int) int { return l.Do(LockCall{Name: "dup", FD: fd}, 0).FD }

func rangeCall(fd, cmd int, kind int16, start, length int64) LockCall {
	return LockCall{Name: "fcntl", FD: fd, Arg: cmd, Lock: unix.Flock_t{Type: kind, Start: start, Len: length}}
}
