// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"

	"scoutfs/host/hostdir"
)

// sysFS is where the kernel's file systems have their status. Programs must not make directories
// there.
const sysFS = "/sys/fs"

// ExecWithSysfs replaces this program by a command that finds the status trees in /sys/fs/scoutfs.
// It returns only if that fails.
func (d Dir) ExecWithSysfs(args []string) error {
	path, err := exec.LookPath(args[0])
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("'%s' is not in $PATH: %w", args[0], unix.ENOENT)
	}
	if err != nil {
		return err
	}
	trees, err := filepath.Abs(d.StatusTrees())
	if err != nil {
		return err
	}
	runtime.LockOSThread() // which enters the new namespace, and then runs the command
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("only root can make a mount namespace: %w", err)
	}
	// This namespace sees later mounts of the host, but the host sees none of this one.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("separate the mounts of the new namespace: %w", err)
	}
	if err := bindStatus(trees); err != nil {
		return err
	}
	return fmt.Errorf("run %s: %w", path, unix.Exec(path, args, os.Environ()))
}

// bindStatus mounts on [sysFS] a directory with the same contents, and scoutfs as a link to dir.
func bindStatus(dir string) error {
	entries, err := os.ReadDir(sysFS)
	if err != nil {
		return fmt.Errorf("sysfs is not mounted: %w", err)
	}
	before := map[string]int{}
	for _, e := range entries {
		if !e.IsDir() || e.Name() == "scoutfs" {
			continue
		}
		fd, err := unix.Open(filepath.Join(sysFS, e.Name()), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open %s/%s: %w", sysFS, e.Name(), err)
		}
		defer unix.Close(fd)
		before[e.Name()] = fd
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	if err := unix.Mount("scoutfs-sysfs", sysFS, "tmpfs", flags, "mode=755,size=64k"); err != nil {
		return fmt.Errorf("mount on %s: %w", sysFS, err)
	}
	for name, fd := range before {
		path := filepath.Join(sysFS, name)
		if err := hostdir.MkdirAll(path, 0o755); err != nil {
			return err
		}
		if err := unix.Mount(fmt.Sprint("/proc/self/fd/", fd), path, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("bind %s: %w", path, err)
		}
	}
	return os.Symlink(dir, filepath.Join(sysFS, "scoutfs"))
}
