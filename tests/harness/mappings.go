// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"errors"
	"runtime"
	"runtime/debug"
	"testing"

	"golang.org/x/sys/unix"
)

// The tools of this file touch mappings as programs do, with ordinary page faults. A daemon can
// tell those from the faults of a system call.

const ReadWrite = unix.PROT_READ | unix.PROT_WRITE

// ErrBus stands for the signal SIGBUS.
var ErrBus = errors.New("SIGBUS")

// Touch copies to or from a mapping.
func Touch(to, from []byte) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		r := recover()
		if _, isFault := r.(interface{ Addr() uintptr }); isFault {
			err = ErrBus
		} else if r != nil {
			panic(r)
		}
	}()
	copy(to, from)
	return nil
}

// AllowWaitingFaults lets the test go on while some of its threads wait in page faults. Each of
// those keeps a processor of the Go runtime, and holds up a collection of garbage.
func AllowWaitingFaults(t *testing.T) {
	processors := runtime.GOMAXPROCS(8)
	percent := debug.SetGCPercent(-1)
	bound := debug.SetMemoryLimit(256 << 20)
	t.Cleanup(func() {
		runtime.GOMAXPROCS(processors)
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(bound)
	})
}

// SharedMap is a shared mapping of the start of a file.
type SharedMap struct {
	t     *testing.T
	Bytes []byte
}

// MapShared maps a file, and closes the descriptor. Each program that the test starts would
// otherwise close its copy, which writes the pages back.
func MapShared(t *testing.T, path string, flags, protection, size int) *SharedMap {
	t.Helper()
	m := &SharedMap{t: t}
	MustSucceed(t, "map", WithFile(path, flags, func(fd int) (err error) {
		m.Bytes, err = unix.Mmap(fd, 0, size, protection, unix.MAP_SHARED)
		return err
	}))
	t.Cleanup(m.Unmap)
	return m
}

// Store copies b into the mapping.
func (m *SharedMap) Store(off int, b []byte) error { return Touch(m.Bytes[off:], b) }

// Sync calls msync.
func (m *SharedMap) Sync() error { return unix.Msync(m.Bytes, unix.MS_SYNC) }

// Unmap ends the mapping.
func (m *SharedMap) Unmap() {
	if m.Bytes != nil {
		NoError(m.t, "unmap", unix.Munmap(m.Bytes))
		m.Bytes = nil
	}
}
