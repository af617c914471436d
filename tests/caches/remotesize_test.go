// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestCutElsewhere: calls that go by the kernel's own size of an open file see that another mount
// has cut it.
func TestCutElsewhere(t *testing.T) {
	const size = 28
	nodes := NewCluster(t, 2)
	open := func(name string) int { return int((&UpgradeLoad{T: t}).Open(nodes[0].On(name), os.O_RDWR).Fd()) }
	seek := func(fd int) (int64, error) { return unix.Seek(fd, 0, io.SeekEnd) }
	for name, call := range map[string]func(fd int) (int64, error){
		"lseek":           seek,
		"fstat and lseek": func(fd int) (int64, error) { learn(fd); return seek(fd) },
		"fstat and copy_file_range": func(fd int) (int64, error) {
			learn(fd)
			n, err := unix.CopyFileRange(fd, new(int64), fd, new(int64(100)), 5000, 0)
			return int64(n), err
		},
	} {
		fd := open(name)
		for range 3 {
			NoError(t, "write", Pwrite(fd, Stamped(1, 3*PageSize), 0))
			NoError(t, "open", checkedCalls["open to write"](nodes[1].On(name))) // that takes the lock away
			learn(fd)
			NoError(t, "truncate", unix.Truncate(nodes[1].On(name), size))
			if got, err := call(fd); got != size {
				t.Errorf("%s: %d, %v; want %d", name, got, err, size)
			}
		}
	}
}

// kernelCopy returns what calls such as sendfile and fchmod go by. It sends no request.
func kernelCopy(t *testing.T, fd int) (st unix.Statx_t) {
	NoError(t, "statx", unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS, &st))
	return st
}

// TestCopyAfterChangeElsewhere: after a file lock, a stat or a lookup, the kernel has the size, the
// mode and the owner that another mount has set, although neighbours keep moving the cluster lock.
func TestCopyAfterChangeElsewhere(t *testing.T) {
	nodes := NewCluster(t, 2, "lock_turn_ms=0")
	var fds [2]int
	for i, v := range nodes {
		fds[i] = int(openLog(t, v.On("mailbox"), os.O_RDWR|os.O_CREATE).Fd())
		defer keepDoing(func() bool {
			time.Sleep(time.Millisecond)
			learn(fds[i])
			return NoError(t, "write", os.WriteFile(v.On("neighbour"), nil, 0o644))
		})()
	}
	for name, ask := range map[string]func(m int) error{
		"flock": func(m int) error { return unix.Flock(fds[m], unix.LOCK_SH) },
		"fcntl": func(m int) error { return unix.FcntlFlock(uintptr(fds[m]), unix.F_SETLK, new(unix.Flock_t)) },
		"fstat": func(m int) error { return unix.Fstat(fds[m], new(unix.Stat_t)) },
		"stat":  func(m int) error { return unix.Stat(nodes[m].On("mailbox"), new(unix.Stat_t)) },
		"lseek": func(m int) error {
			_, err := unix.Seek(fds[m], 0, io.SeekEnd)
			return err
		},
	} {
		for round := range int(Number(t, "SCOUTFS_ROUNDS", 12)) {
			here := round / 3 % 2
			there, size, mode := fds[1-here], 1+rand.Int64N(3*PageSize), 0o600+rand.Uint32N(8)
			NoError(t, "change", errors.Join(
				unix.Ftruncate(there, size), unix.Fchmod(there, mode), unix.Fchown(there, round, round)))
			NoError(t, name, ask(here))
			got := kernelCopy(t, fds[here])
			if got.Size != uint64(size) || got.Mode&0o777 != uint16(mode) || got.Uid != uint32(round) {
				t.Fatalf("after %s: size %d, mode %o and owner %d, want %d, %o and %d",
					name, got.Size, got.Mode, got.Uid, size, mode, round)
			}
		}
	}
}

// TestCopyOfHiddenFile: the daemon finds a file that has no name, and a mount that is covered.
func TestCopyOfHiddenFile(t *testing.T) {
	nodes := NewCluster(t, 2)
	here := int(openLog(t, nodes[0].On("f"), os.O_RDWR|os.O_CREATE).Fd())
	there := int(openLog(t, nodes[1].On("f"), os.O_RDWR).Fd())
	check := func(what string) {
		NoError(t, what, errors.Join(unix.Ftruncate(here, 9000), unix.Ftruncate(there, 7)))
		NoError(t, "flock", unix.Flock(here, unix.LOCK_EX))
		if size := kernelCopy(t, here).Size; size != 7 {
			t.Errorf("%s: the kernel has size %d", what, size)
		}
	}
	NoError(t, "remove", os.Remove(nodes[0].On("f")))
	check("no name")
	NoError(t, "cover", unix.Mount("tmpfs", nodes[0].Mnt, "tmpfs", 0, ""))
	check("covered")
	NoError(t, "uncover", unix.Unmount(nodes[0].Mnt, 0))
}
