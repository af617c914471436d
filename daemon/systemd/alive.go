// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package systemd

import (
	"slices"
	"strings"
)

// NFSUnit runs the kernel's NFS server.
const NFSUnit = "nfs-server.service"

// AliveUnit names the service that is active while a daemon serves the mount on dir.
func AliveUnit(dir string) string {
	return "scoutfs-alive@" + strings.TrimSuffix(MountUnit(dir), ".mount") + ".service"
}

// RestartFollowers queues the start of the services that want to follow the daemon of dir. It
// restarts their unit, because a mere start would cancel the stop of a service that still waits
// for its turn, and would leave that service on the dead mount.
func RestartFollowers(dir string) error {
	m, err := openManager(followUpWait)
	if err != nil {
		return err
	}
	defer m.close()
	unit := AliveUnit(dir)
	var wanted []string
	if err := m.unitProperty(unit, "Wants", &wanted); err != nil || len(wanted) == 0 {
		return err
	}
	return m.call("RestartUnit", unit, "replace").Err
}

// Follows reports whether systemd stops a unit when the daemon of dir dies.
func Follows(unit, dir string) (bool, error) {
	m, err := openManager(followUpWait)
	if err != nil {
		return false, err
	}
	defer m.close()
	var bound []string
	err = m.unitProperty(AliveUnit(dir), "BoundBy", &bound)
	return slices.Contains(bound, unit), err
}
