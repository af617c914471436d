// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import "golang.org/x/sys/unix"

// MountTable is the table of the mounts that this process sees.
const MountTable = "/proc/self/mountinfo"

// OpenMountTable opens [MountTable] for poll(2), which reports each change with POLLPRI once for an open file. [os.Open] would add the
// file to the poller of Go's runtime, which then takes about half of the reports.
func OpenMountTable() (fd int, err error) {
	return unix.Open(MountTable, unix.O_RDONLY|unix.O_CLOEXEC, 0)
}
