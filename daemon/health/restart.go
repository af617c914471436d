// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"strings"

	"scoutfs/client/rundir"
	"scoutfs/daemon/systemd"
	"scoutfs/host/procfs"
)

// isRestarting reports whether the dead mount on dir is about to be replaced without a person: a
// new daemon waits for the volume, a supervisor runs, or systemd is going to start one of them.
func isRestarting(all []*rundir.Record, dir string) bool {
	waits := func(r *rundir.Record) bool { return r.Dir == dir && r.Waiting() && r.Here() && r.Lives() }
	return slices.ContainsFunc(all, waits) || hasSupervisor(dir) || systemd.Restarts(dir)
}

// hasSupervisor finds a supervisor by its arguments, since it leaves no record.
func hasSupervisor(dir string) bool {
	all, _ := procfs.All()
	return slices.ContainsFunc(all, func(p procfs.Process) bool {
		if name, _ := p.Name(); !strings.Contains(name, "scoutfs") {
			return false // reading the arguments of a process that waits for a mount can block
		}
		args, _ := p.Args()
		return slices.Contains(args, dir) &&
			slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "--supervise") })
	})
}
