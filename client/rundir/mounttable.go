// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rundir

import (
	"slices"
	"strings"

	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// IsVolumeType reports whether a type of the mount table is that of a volume. The first one is
// that of snapshots, of the option durable=fsync, and of mounts that release 0.7 has made.
func IsVolumeType(typ string) bool { return typ == "fuse.scoutfs" || typ == "fuseblk.scoutfs" }

// MountTable is the mount table of a process, nil if it has ended.
func MountTable(p procfs.Process) []procfs.Mount {
	table, _ := p.Mounts()
	return table
}

// PointsOf returns the mount points of the file system with the number dev. After an unmount
// another file system may get that number.
func PointsOf(dev string, table []procfs.Mount) (points []string) {
	for _, m := range table {
		if m.Dev == dev && IsVolumeType(m.Type) {
			points = append(points, m.Point)
		}
	}
	return points
}

// IsBelow reports whether path is one of the directories, or below one.
func IsBelow(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
	})
}

// IsDeadVolume reports whether dir has the mount of a daemon that has ended.
func IsDeadVolume(dir string) bool {
	if !IsVolumeType(mountpoint.Type(dir)) {
		return false
	}
	dead, _ := mountpoint.Check(dir)
	return dead
}
