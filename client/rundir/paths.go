// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// RealDir returns the path of a directory without symbolic links, or the path as given if there
// is no such directory. It does not access a file system that is mounted there.
func RealDir(dir string) (string, error) {
	abs, err := Absolute(dir)
	if err != nil {
		return "", err
	}
	if real, err := procfs.RealPath(abs); err == nil {
		return real, nil
	}
	return abs, nil
}

// Absolute is filepath.Abs, but does not access the working directory itself.
func Absolute(path string) (string, error) {
	if filepath.IsAbs(path) {
		return filepath.Clean(path), nil
	}
	buf := make([]byte, unix.PathMax)
	n, err := unix.Getcwd(buf)
	if err != nil {
		return "", fmt.Errorf("working directory: %w", err)
	}
	return filepath.Join(string(buf[:n-1]), path), nil
}

// SourceName is the name of a device as mount(8) resolves it: without symbolic links, and with
// the name of a device-mapper device. mount(8) compares it with /etc/fstab to see whether an
// entry is mounted.
func SourceName(path string) string {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return path
	}
	if nr, isDM := strings.CutPrefix(real, "/dev/dm-"); isDM {
		if name, err := os.ReadFile("/sys/block/dm-" + nr + "/dm/name"); err == nil {
			return "/dev/mapper/" + strings.TrimSpace(string(name))
		}
	}
	return real
}
