// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"os"

	"scoutfs/internal/rundir"
	"scoutfs/internal/systemd"
)

// startAgentUnit starts the archive agent of this mount, if its unit is enabled. The links of the unit
// do not suffice: systemd ignores them for a mount that no file defines.
func (d *Daemon) startAgentUnit() {
	if !systemd.Running() || successor != nil {
		return
	}
	if ns, _ := os.Readlink("/proc/1/ns/mnt"); ns != rundir.MountNamespace() {
		return // the directory is not the one that systemd knows
	}
	unit := systemd.AgentUnit(d.args.Dir)
	if err := systemd.StartIfEnabled(unit); err != nil {
		d.log.Warn("cannot start the archive agent: start its unit by hand", "unit", unit, "err", err)
	}
}
