// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// Process identifies a process by a descriptor, which cannot refer to a later process with the same
// number. It is a pidfd, or the directory /proc/PID where there are none: before Linux 5.3, and
// in sandboxes that refuse it.
type Process struct{ fd, pid int }

// pidfdOpen is replaced by tests.
var pidfdOpen = unix.PidfdOpen

// processPoll is how often a process without a pidfd is checked.
const processPoll = 20 * time.Millisecond

// OpenProcess returns a handle on the process with a number.
func OpenProcess(pid int) (*Process, error) {
	fd, err := pidfdOpen(pid, 0)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) {
		fd, err = unix.Open(procfs.Process(pid).Path("."), unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		return nil, err
	}
	return &Process{fd, pid}, nil
}

// Close releases the handle.
func (p *Process) Close() { unix.Close(p.fd) }

// Signal sends a signal to the process.
func (p *Process) Signal(sig unix.Signal) error {
	if !isProcDir(p.fd) {
		return unix.PidfdSendSignal(p.fd, sig, nil, 0)
	}
	if procfs.HasExited(p.fd) {
		return unix.ESRCH
	}
	return unix.Kill(p.pid, sig)
}

// Wait waits until the process has exited; d < 0: without limit.
func (p *Process) Wait(d time.Duration) (ended bool, err error) {
	if isProcDir(p.fd) {
		for start := time.Now(); !procfs.HasExited(p.fd); time.Sleep(processPoll) {
			if d >= 0 && time.Since(start) >= d {
				return false, nil
			}
		}
		return true, nil
	}
	ms := -1
	if d >= 0 {
		ms = int(d / time.Millisecond)
	}
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(p.fd), Events: unix.POLLIN}}, ms)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		return n > 0, err
	}
}

func isProcDir(fd int) bool {
	var st unix.Stat_t
	return unix.Fstat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR
}
