// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"scoutfs/host/procfs"
)

// IsMounted reports whether the mount table names dir as a mount point.
func IsMounted(dir string) bool { return Type(dir) != "" }

// Type is the type that the mount table gives for what is mounted on dir, such
// as fuse.scoutfs, or "" if nothing is.
func Type(dir string) (typ string) {
	abs, _ := filepath.Abs(dir)
	m, _ := Top(abs)
	return m.Type
}

// Dev is the number, MAJOR:MINOR, of the file system that is mounted on dir, a path
// without symbolic links, or "" if nothing is. It is the same in all mount namespaces.
func Dev(dir string) string {
	m, _ := Top(dir)
	return m.Dev
}

// Top returns what was last mounted on dir.
func Top(dir string) (procfs.Mount, error) {
	mounts, err := mountsOn(dir)
	if len(mounts) == 0 {
		return procfs.Mount{}, cmp.Or(err, fmt.Errorf("%s is no mount point: %w", dir, os.ErrNotExist))
	}
	return mounts[len(mounts)-1], nil
}

// mountsOn returns all mounts on dir, a clean absolute path without symbolic links.
func mountsOn(dir string) ([]procfs.Mount, error) {
	table, err := procfs.Current.Mounts()
	return slices.DeleteFunc(table, func(m procfs.Mount) bool { return m.Point != dir }), err
}
