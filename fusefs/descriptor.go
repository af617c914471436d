// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"slices"
	"strings"

	"scoutfs/format"
	"scoutfs/host/procfs"
	"scoutfs/volume"
)

// descriptor is an open file of a caller.
type descriptor struct {
	dev      string // MAJOR:MINOR; empty if its mount is in no mount table
	readOnly bool   // the file's mount is read-only
	ino      format.Ino
}

// descriptorOf looks up the descriptor nr of a caller that waits in an ioctl. EBADF if there is
// none. The file is not opened here: its mount could not be unmounted meanwhile, and closing it
// would send requests to this daemon.
func descriptorOf(c *volume.Caller, nr uint64) (d descriptor, err error) {
	open, err := procfs.OpenFile(c.PID, nr)
	if err != nil {
		return d, err
	}
	d.ino = format.Ino(open.Ino)
	if m, ok := procfs.Process(c.PID).FindMount(open.MountID); ok {
		d.dev, d.readOnly = m.Dev, isReadOnly(m)
	}
	return d, nil
}

// mountsOf returns what is mounted where the caller can see it, nil if the caller cannot be
// inspected.
func mountsOf(c *volume.Caller) []procfs.Mount {
	table, _ := procfs.Process(c.PID).Mounts()
	return table
}

func hasOption(options, o string) bool { return slices.Contains(strings.Split(options, ","), o) }
