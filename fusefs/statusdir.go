// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/hostdir"
	"scoutfs/host/mountpoint"
)

// statusDir is a directory that a status tree is mounted on. Its daemon holds a lock
// on the directory below the mount. The lock tells programs in other mount
// namespaces, which share the directory but do not see the mount, that the daemon
// lives: to remove the directory would remove the mount everywhere.
type statusDir struct {
	path string
	fd   int // holds the lock
}

// makeStatusDir makes a directory and locks it. A program that clears the parent
// may remove the new directory before it is locked, or hold its lock for a moment.
func makeStatusDir(path string) (*statusDir, error) {
	for range 100 {
		if err := makeUnmounted(path); err != nil {
			return nil, err
		}
		fd, err := mountpoint.LockDir(path, unix.LOCK_SH)
		if err == nil {
			return &statusDir{path, fd}, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return nil, fmt.Errorf("%s is locked by another program: %w", path, unix.EBUSY)
}

// makeUnmounted makes RUNDIR/KIND/ID without accessing what may be mounted there.
func makeUnmounted(path string) error {
	parent := filepath.Dir(path)
	if err := hostdir.Make(filepath.Dir(parent), filepath.Base(parent), 0o755); err != nil {
		return err
	}
	err := os.Mkdir(path, 0o755)
	if err == nil {
		err = os.Chmod(path, 0o755)
	}
	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) { // the caller tries again if it is gone
		return nil
	}
	return err
}

// remove removes the directory, on which nothing is mounted any more.
func (d *statusDir) remove() {
	_ = os.Remove(d.path)
	unix.Close(d.fd)
}

func mountStatusDir(dir string, log *slog.Logger) (*fuseconn.Conn, error) {
	return fuseconn.Mount(dir, fuseconn.Options{
		Source: "scoutfs-status", Subtype: "scoutfs-status", Log: log, Transport: fuseconn.DeviceTransport,
		Flags: []string{"nosuid", "nodev", "noexec"}, FuseOptions: []string{"default_permissions", "allow_other"},
		MinIdle: 1,
	})
}
