// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// LockDir opens and locks a directory, and makes sure that it still has its name.
func LockDir(path string, how int) (fd int, err error) {
	fd, err = unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open %s: %w", path, err)
	}
	var locked, named unix.Stat_t
	err = unix.Flock(fd, how|unix.LOCK_NB)
	if err == nil {
		err = errors.Join(unix.Fstat(fd, &locked), unix.Lstat(path, &named))
	}
	if err == nil && (locked.Dev != named.Dev || locked.Ino != named.Ino) {
		err = unix.ENOENT
	}
	if err != nil {
		unix.Close(fd)
		return -1, fmt.Errorf("lock %s: %w", path, err)
	}
	return fd, nil
}

// ClearDead removes what daemons that were killed left in dir: mounts that
// answer ENOTCONN, and empty directories.
func ClearDead(dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return
	}
	for _, e := range entries {
		p := filepath.Join(dir, e.Name())
		if IsDead(p) {
			_ = Unmount(p, false, true)
		}
		if IsMounted(p) {
			continue
		}
		fd, err := LockDir(p, unix.LOCK_EX)
		if err != nil {
			continue // its daemon lives, and has mounted it in another mount namespace or is about to
		}
		_ = os.Remove(p)
		unix.Close(fd)
	}
}
