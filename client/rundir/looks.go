// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/hostdir"
)

// Metrics and `scoutfs health` look at the archive through the mount, which keeps the mount busy.
// An unmount bars new looks, and waits for those that run. Each side locks its own byte of one file
// before it tests the other one, so at least one of them sees the other. Only root can open the
// file, and a process that cannot open it goes on without it.

const (
	lookByte = iota
	barByte
)

const lookPoll = 50 * time.Millisecond

// ErrUnmounting is the error of a look at a mount that is being unmounted.
var ErrUnmounting = errors.New("the volume is being unmounted")

// LookLock is the lock of a look or of an unmount.
type LookLock struct{ file *os.File }

func (d Dir) lockLooks(dir string, at int64) (l LookLock) {
	if hostdir.Make(string(d), "looks", 0o700) == nil {
		l.file, _ = hostdir.OpenFile(filepath.Join(string(d), "looks", escapePath(dir)+".lock"), os.O_RDONLY, 0o600)
	}
	_ = unix.FcntlFlock(l.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: at, Len: 1})
	return l
}

func (l LookLock) isLocked(at int64) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: at, Len: 1}
	return unix.FcntlFlock(l.file.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}

// Close releases the lock.
func (l LookLock) Close() { _ = l.file.Close() }

// BarLooks stops the looks at the mount on dir until the lock is closed.
func (d Dir) BarLooks(dir string) LookLock { return d.lockLooks(dir, barByte) }

// Wait returns when no look runs.
func (l LookLock) Wait() {
	for l.isLocked(lookByte) {
		time.Sleep(lookPoll)
	}
}

// Look calls look, which uses the mount on dir, unless an unmount has begun. An unmount that begins
// later cancels the context.
func (d Dir) Look(ctx context.Context, dir string, look func(context.Context)) error {
	l := d.lockLooks(dir, lookByte)
	defer l.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if l.isLocked(barByte) {
		return ErrUnmounting
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		look(ctx)
	}()
	for !l.isLocked(barByte) {
		select {
		case <-done:
			return nil
		case <-time.After(lookPoll):
		}
	}
	cancel()
	<-done
	return ErrUnmounting
}
