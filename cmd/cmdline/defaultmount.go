// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/host/procfs"
)

// DefaultMount returns "." if the working directory is in a volume, and otherwise the only mount.
// The records also have mounts that still wait for a server. The table also has bind mounts, and
// the mounts of a container that lacks the run directory.
func DefaultMount(workDir string, records []*rundir.Record, table []procfs.Mount) (string, error) {
	var recorded, mounted, devices []string
	for _, r := range records {
		recorded = append(recorded, r.Dir)
	}
	isInVolume := rundir.IsBelow(workDir, recorded)
	for _, m := range table {
		if !rundir.IsVolumeType(m.Type) {
			continue
		}
		isInVolume = isInVolume || rundir.IsBelow(workDir, []string{m.Point})
		if !slices.Contains(devices, m.Dev) {
			devices = append(devices, m.Dev)
			mounted = append(mounted, m.Point)
		}
	}
	if isInVolume {
		return ".", nil
	}
	dirs := recorded
	if len(dirs) == 0 {
		dirs = mounted
	}
	slices.Sort(dirs)
	dirs = slices.Compact(dirs)
	if len(dirs) == 1 {
		return dirs[0], nil
	}
	return "", noDefaultMount(dirs)
}

// noDefaultMount is the error for a host that has no mount or several ones. Scripts may read its
// error number, which is the one that an ioctl gives outside of a volume.
type noDefaultMount []string

func (dirs noDefaultMount) Error() string {
	if len(dirs) == 0 {
		return "no volume is mounted on this host"
	}
	return "this host has several mounts, so name one of them: " + text.SafeLine(strings.Join(dirs, ", "))
}

func (noDefaultMount) Unwrap() error { return unix.ENOTTY }
