// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"os"
	"slices"
	"strings"

	"scoutfs/format"
	"scoutfs/internal/procfs"
	"scoutfs/volume"
)

// descriptor is an open file of a caller.
type descriptor struct {
	dev string // MAJOR:MINOR
	ino format.Ino
}

// descriptorOf looks up the descriptor nr of a caller that waits in an ioctl. EBADF if there is none. The
// file is not opened here: its mount could not be unmounted meanwhile, and closing it would send requests to this daemon.
func descriptorOf(c *volume.Caller, nr uint64) (d descriptor, err error) {
	open, err := procfs.OpenFile(c.PID, nr)
	if err != nil {
		return d, err
	}
	d.ino = format.Ino(open.Ino)
	for m := range mountsOf(c) {
		if m.id == open.MountID {
			d.dev = m.dev
		}
	}
	return d, nil
}

// mounted is a line of a process's mountinfo.
type mounted struct {
	id       string
	dev      string // MAJOR:MINOR
	readOnly bool
	idmapped bool
}

// mountsOf yields what is mounted where the caller can see it.
func mountsOf(c *volume.Caller) func(yield func(mounted) bool) {
	return func(yield func(mounted) bool) {
		b, err := os.ReadFile(procOf(c) + "/mountinfo")
		if err != nil {
			return
		}
		for line := range strings.Lines(string(b)) {
			m, ok := parseMount(line)
			if ok && !yield(m) {
				return
			}
		}
	}
}

// parseMount reads a line: id, parent, major:minor, root, mount point, options, more of them up to "-", type,
// source, options of the file system. Spaces in paths are escaped.
func parseMount(line string) (m mounted, ok bool) {
	mount, super, ok := strings.Cut(line, " - ")
	f, s := strings.Fields(mount), strings.Fields(super)
	if !ok || len(f) < 6 || len(s) < 3 {
		return m, false
	}
	has := func(options, o string) bool { return slices.Contains(strings.Split(options, ","), o) }
	return mounted{id: f[0], dev: f[2], readOnly: has(f[5], "ro") || has(s[len(s)-1], "ro"), idmapped: has(f[5], "idmapped")}, true
}

// readOnly reports whether the caller sees this file system only on mounts that are read-only: an ioctl does not tell
// which of them it came through.
func (f *FS) readOnly(c *volume.Caller) bool {
	ro, dev := false, f.kernel.Device()
	for m := range mountsOf(c) {
		if m.dev == dev {
			if ro = m.readOnly; !ro {
				return false
			}
		}
	}
	return ro
}
