// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"bytes"

	"golang.org/x/sys/unix"
)

// hostLoad follows how busy the CPUs of the host are. It allocates nothing, for the reason given at
// [watcher].
type hostLoad struct {
	stat int // /proc/stat
	line [256]byte
	last cpuTimes
}

// cpuTimes are the ticks of all CPUs since the boot.
type cpuTimes struct{ idle, total uint64 }

func openHostLoad() (*hostLoad, error) {
	stat, err := unix.Open("/proc/stat", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	l := &hostLoad{stat: stat}
	l.hasIdleCPUs()
	return l, nil
}

// hasIdleCPUs reports whether the CPUs were idle for a quarter of the time since the last call.
func (l *hostLoad) hasIdleCPUs() bool {
	n, _ := unix.Pread(l.stat, l.line[:], 0) // after a failure the host counts as busy
	before := l.last
	l.last = parseCPUTimes(l.line[:max(n, 0)])
	return l.last.isIdleSince(before)
}

func (t cpuTimes) isIdleSince(before cpuTimes) bool {
	isComparable := before.total > 0 && t.total > before.total && t.idle >= before.idle
	return isComparable && 4*(t.idle-before.idle) > t.total-before.total
}

// parseCPUTimes takes the start of /proc/stat. A CPU that waits for a device is idle too.
func parseCPUTimes(stat []byte) (t cpuTimes) {
	const (
		idleField   = 3
		ioWaitField = 4
		fields      = 8 // the times of guests, which follow, are part of the others
	)
	rest := bytes.TrimPrefix(stat, []byte("cpu"))
	for i := range fields {
		var ticks uint64
		ticks, rest = leadingNumber(bytes.TrimLeft(rest, " "))
		t.total += ticks
		if i == idleField || i == ioWaitField {
			t.idle += ticks
		}
	}
	return t
}
