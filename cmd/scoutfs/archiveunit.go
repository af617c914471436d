// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"os"
	"strings"
)

// startAgentUnit starts the archive agent of this mount, if its unit is enabled. The links of the unit
// do not suffice: systemd ignores them for a mount that no file defines.
func (s *server) startAgentUnit() {
	if _, err := os.Stat(systemdRunning); err != nil || successor != nil {
		return
	}
	if ns, _ := os.Readlink("/proc/1/ns/mnt"); ns != mountNamespace() {
		return // the directory is not the one that systemd knows
	}
	unit := "scoutfs-archive@" + strings.TrimSuffix(mountUnit(s.args.dir), ".mount") + ".service"
	if err := startIfEnabled(unit); err != nil {
		s.log.Warn("cannot start the archive agent: start its unit by hand", "unit", unit, "err", err)
	}
}

// startIfEnabled queues the start of a unit.
func startIfEnabled(unit string) error {
	ctx, cancel := context.WithTimeout(context.Background(), systemdWait)
	defer cancel()
	conn, err := connectSystemd(ctx)
	if err != nil {
		return nil // most volumes have no such unit, and joinScope says that systemd does not answer
	}
	defer conn.Close()
	manager, state := conn.Object(systemdName, "/org/freedesktop/systemd1"), ""
	err = manager.CallWithContext(ctx, systemdManager+".GetUnitFileState", 0, unit).Store(&state)
	if err != nil || !strings.HasPrefix(state, "enabled") { // it fails if the unit is not installed
		return nil
	}
	return manager.CallWithContext(ctx, systemdManager+".StartUnit", 0, unit, "replace").Err
}
