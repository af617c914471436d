// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package procfs reads threads, open files and mounts from /proc. A thread is named by its id in the pid
// namespace of this process.
package procfs

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Dir returns the directory of a single thread. Files of /proc/ID itself cover all threads of a process, and reading them
// takes longer the more there are.
func Dir(tid int32) string {
	id := strconv.Itoa(int(tid))
	return "/proc/" + id + "/task/" + id
}

// ReadFile reads a file of at most 4 KiB in one piece.
func ReadFile(path string) ([]byte, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	var b [4096]byte
	n, err := unix.Read(fd, b[:])
	return slices.Clone(b[:max(n, 0)]), err
}

// IsRunnable reports whether a thread has a CPU or waits for one.
func IsRunnable(tid int32) bool {
	runnable, err := readRunnable(tid)
	return err == nil && runnable
}

func readRunnable(tid int32) (bool, error) {
	b, err := ReadFile(Dir(tid) + "/stat")
	if err != nil {
		return false, err
	}
	i := bytes.LastIndexByte(b, ')') // the name before it may hold anything
	return i >= 0 && bytes.HasPrefix(b[i:], []byte(") R")), nil
}

// WaitChannel returns the function of the kernel in which a thread sleeps, "0" if it does not sleep or the kernel
// hides it.
func WaitChannel(tid int32) (string, error) {
	b, err := ReadFile(Dir(tid) + "/wchan")
	return string(b), err
}

// RunStats returns how long and how often a thread has had a CPU, as the kernel formats it, or "" if the thread sleeps or
// has ended. ok is false if the kernel does not tell.
func RunStats(tid int32) (stats string, ok bool) {
	if tid == 0 {
		return "", false
	}
	if runnable, err := readRunnable(tid); err != nil || !runnable {
		return "", true
	}
	b, err := ReadFile(Dir(tid) + "/schedstat")
	return string(b), err == nil
}

// SystemCall is a system call in which a thread sleeps.
type SystemCall struct {
	Nr   int
	Args [6]uint64
}

// CurrentCall returns the system call in which a thread sleeps. It fails for a kernel thread and for a thread that runs.
func CurrentCall(tid int32) (s SystemCall, err error) {
	b, err := ReadFile(Dir(tid) + "/syscall")
	if err != nil {
		return s, err
	}
	f := strings.Fields(string(b)) // number, arguments, stack pointer, program counter
	if len(f) < 7 {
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
