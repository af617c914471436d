// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// RecordOf returns the mount that contains a path, or nil if the path is a device. The mount may
// hang, so the function accesses nothing in it: it only uses the path's text and the targets of
// its symbolic links.
func (d Dir) RecordOf(path string) (*Record, error) {
	abs, err := Absolute(path)
	if err != nil {
		return nil, err
	}
	all := d.Records()
	if r := Longest(all, abs); r != nil {
		return r, nil
	}
	fd, err := unix.Open(abs, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("failed to open '%s': %w", path, err)
	}
	defer unix.Close(fd)
	if real, err := procfs.PathOf(fd); err == nil {
		if r := Longest(all, real); r != nil {
			return r, nil
		}
	}
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil || st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return nil, fmt.Errorf("'%s' is not in a mounted ScoutFS file system%s", path, MountsHere(all))
	}
	return nil, nil
}

// Longest returns the mount with the longest directory above a path. Of several mounts of one
// directory it prefers one whose daemon lives, and then one of this mount namespace.
func Longest(all []*Record, path string) (best *Record) {
	for _, r := range all {
		switch {
		case !IsBelow(path, []string{r.Dir}):
		case best == nil || len(r.Dir) > len(best.Dir):
			best = r
		case r.Dir == best.Dir && (!best.Lives() || !best.Here() && r.Here() && r.Lives()):
			best = r
		}
	}
	return best
}

// MountsHere lists the live mounts, for the error about a path outside of them.
func MountsHere(all []*Record) string {
	var dirs []string
	for _, r := range all {
		if r.Lives() {
			dirs = append(dirs, r.Dir)
		}
	}
	if dirs == nil {
		return ""
	}
	return " (on this host are " + strings.Join(dirs, ", ") + ")"
}

// Lives reports whether the mount's daemon runs. After its death a later mount of the directory
// may wait for a server.
func (r *Record) Lives() bool {
	proc, err := r.Process()
	if err != nil {
		return false
	}
	proc.Close()
	return true
}
