// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package procfs is the one reader of processes, threads, open files and mounts in /proc. A thread
// is named by its id in the pid namespace of this process.
//
// The methods of [Process] use libraries. The functions that take a thread serve FUSE requests,
// and are written by hand: doc/design/dependencies.md says why.
package procfs

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// threadDir returns the directory of a single thread. Files of /proc/ID itself cover all threads of
// a process, and reading them takes longer the more there are.
func threadDir(tid int32) string {
	id := strconv.Itoa(int(tid))
	return "/proc/" + id + "/task/" + id
}

func readFile(path string) ([]byte, error) { return readFileAt(unix.AT_FDCWD, path) }

// readFileAt reads a file that the kernel formats in one piece, so that a short read is its end.
// Nearly all such files take one read. A status with many groups takes several.
func readFileAt(dir int, path string) (text []byte, err error) {
	fd, err := unix.Openat(dir, path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var b [4096]byte
	for {
		n, err := unix.Read(fd, b[:])
		if err != nil {
			return nil, err
		}
		text = append(text, b[:n]...)
		if n < len(b) {
			return text, nil
		}
	}
}

// IsRunnable reports whether a thread has a CPU or waits for one.
func IsRunnable(tid int32) bool {
	runnable, err := readRunnable(tid)
	return err == nil && runnable
}

// readRunnable does not use the shorter file "stat". A read of that waits while the process is in
// an exec, which a user can make last for ever, and revocations call this.
func readRunnable(tid int32) (bool, error) {
	s, err := readStatus(threadDir(tid) + "/status")
	return strings.HasPrefix(s.field("State"), "R"), err
}

// WaitChannel returns the function of the kernel in which a thread sleeps, "0" if it does not sleep
// or the kernel hides it.
func WaitChannel(tid int32) (string, error) {
	b, err := readFile(threadDir(tid) + "/wchan")
	return string(b), err
}

// SystemCall is a system call in which a thread sleeps.
type SystemCall struct {
	Nr   int
	Args [6]uint64
}

// CurrentCall returns the system call in which a thread sleeps. It fails for a kernel thread and
// for a thread that runs.
func CurrentCall(tid int32) (s SystemCall, err error) {
	b, err := readFile(threadDir(tid) + "/syscall")
	if err != nil {
		return s, err
	}
	return parseCall(string(b))
}

func parseCall(text string) (s SystemCall, err error) {
	if text == "running\n" {
		return s, errRunning
	}
	f := strings.Fields(text) // number, arguments, stack pointer, program counter
	// A worker of io_uring has no program counter, and shows the call that has created it.
	if len(f) < 7 || f[len(f)-1] == "0x0" {
		return s, syscall.ESRCH
	}
	s.Nr, err = strconv.Atoi(f[0])
	for i := range s.Args {
		var argErr error
		s.Args[i], argErr = strconv.ParseUint(f[i+1], 0, 64)
		err = errors.Join(err, argErr)
	}
	return s, err
}

var errRunning = fmt.Errorf("the thread runs: %w", syscall.ESRCH)

// SleepWait is how long a thread that is about to sleep may need to get a CPU for that.
const SleepWait = 10 * time.Second

// AwaitCall is [CurrentCall] for a thread that is about to sleep, such as one that has just sent a
// FUSE request.
func AwaitCall(tid int32) (SystemCall, error) { return AwaitCallWithin(tid, SleepWait) }

// AwaitCallWithin is [AwaitCall] with another limit than [SleepWait].
func AwaitCallWithin(tid int32, limit time.Duration) (SystemCall, error) {
	began := time.Now()
	for pause := 10 * time.Microsecond; ; pause += pause / 2 {
		s, err := CurrentCall(tid)
		if err != errRunning || time.Since(began) > limit {
			return s, err
		}
		time.Sleep(pause)
	}
}
