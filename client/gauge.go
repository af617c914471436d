// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"io"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// Gauge shows a positive number to all processes that share the file locks of this mount, and
// writes nothing to the devices. The number is the length of a lock, so it ends with the process.
type Gauge interface {
	Set(n int64) error
	Close()
}

// OpenGauge makes a gauge of a file.
func (m *Mount) OpenGauge(ino format.Ino) (Gauge, error) {
	fd, err := m.open(ino, readFlags)
	if err != nil {
		return nil, err
	}
	return lockGauge(fd), nil
}

// ReadGauge returns the number that the gauge of a file shows, or 0.
func (m *Mount) ReadGauge(ino format.Ino) (int64, error) {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart}
	err := m.with(ino, readFlags, func(fd int) error { return unix.FcntlFlock(uintptr(fd), unix.F_OFD_GETLK, &lock) })
	if err != nil || lock.Type == unix.F_UNLCK {
		return 0, err
	}
	return lock.Len, nil
}

// lockGauge is the descriptor that has the lock.
type lockGauge int

func (g lockGauge) Set(n int64) error {
	for _, lock := range []unix.Flock_t{{Type: unix.F_RDLCK, Len: n}, {Type: unix.F_UNLCK, Start: n}} {
		if err := unix.FcntlFlock(uintptr(g), unix.F_OFD_SETLK, &lock); err != nil {
			return err
		}
	}
	return nil
}

func (g lockGauge) Close() { unix.Close(int(g)) }
