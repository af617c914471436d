// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"encoding/binary"
	"strconv"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// threadList changes the scheduling policy of the threads of this process. Its methods allocate
// nothing, for the reason given at [watcher].
type threadList struct {
	dir     int // /proc/self/task
	except  int // the ID of the thread that keeps its policy
	entries [4096]byte
	attr    unix.SchedAttr
}

func openThreadList(except int) (*threadList, error) {
	dir, err := unix.Open(procfs.Current.Path("task"), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	// In a /proc of another PID namespace, the IDs would name other threads.
	var st unix.Stat_t
	if err := unix.Fstatat(dir, strconv.Itoa(except), &st, 0); err != nil {
		unix.Close(dir)
		return nil, err
	}
	return &threadList{dir: dir, except: except}, nil
}

// setPolicy moves all threads between SCHED_NORMAL and SCHED_IDLE. Those with a third policy keep
// it.
func (l *threadList) setPolicy(idle bool) {
	const lengthAt, nameAt = 16, 19 // the offsets in struct linux_dirent64
	from := unix.SCHED_IDLE
	if idle {
		from = unix.SCHED_NORMAL
	}
	_, _ = unix.Seek(l.dir, 0, 0) // it cannot fail for this directory
	for {
		n, _ := unix.Getdents(l.dir, l.entries[:])
		if n <= 0 {
			return
		}
		for rest := l.entries[:n]; len(rest) > 0; rest = rest[binary.NativeEndian.Uint16(rest[lengthAt:]):] {
			id, _ := leadingNumber(rest[nameAt:])
			isThread := id != 0 // the entries . and .. have no number
			if isThread && int(id) != l.except && policyOf(int(id)) == from {
				_ = l.setOne(int(id), idle) // the thread may have exited
			}
		}
	}
}

// setOne changes the policy of a thread, which keeps its nice value. The ID 0 is the caller.
func (l *threadList) setOne(id int, idle bool) error {
	inverted, err := unix.Getpriority(unix.PRIO_PROCESS, id)
	if err != nil {
		return err
	}
	nice := 20 - inverted
	l.attr = unix.SchedAttr{Policy: unix.SCHED_NORMAL, Nice: int32(nice)}
	if idle {
		l.attr.Policy = unix.SCHED_IDLE
		fixIOClass(id, nice)
	}
	return unix.SchedSetAttr(id, &l.attr, 0)
}

// fixIOClass gives a thread without an I/O class the one that follows from its nice value.
// Otherwise its I/O would count as idle too.
func fixIOClass(id, nice int) {
	const (
		ofThread   = 1
		classShift = 13
		bestEffort = 2
	)
	old, _, errno := unix.RawSyscall(unix.SYS_IOPRIO_GET, ofThread, uintptr(id), 0)
	if errno != 0 {
		return
	}
	// Some kernels report the class that they derive, so best effort is set again too.
	level := (nice + 20) / 5
	switch old >> classShift {
	case 0:
		old = uintptr(bestEffort<<classShift | level)
	case bestEffort:
	default:
		return
	}
	_, _, _ = unix.RawSyscall(unix.SYS_IOPRIO_SET, ofThread, uintptr(id), old) // best effort needs no privilege
}

// policyOf returns the scheduling policy of a thread, or -1. The ID 0 is the caller.
func policyOf(id int) int {
	policy, _, errno := unix.RawSyscall(unix.SYS_SCHED_GETSCHEDULER, uintptr(id), 0, 0)
	if errno != 0 {
		return -1
	}
	return int(policy)
}

// leadingNumber parses the decimal digits at the start of b.
func leadingNumber(b []byte) (n uint64, rest []byte) {
	for len(b) > 0 && '0' <= b[0] && b[0] <= '9' {
		n = 10*n + uint64(b[0]-'0')
		b = b[1:]
	}
	return n, b
}
