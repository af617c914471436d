// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package systemd

import (
	"fmt"
	"os"
	"strings"

	"github.com/godbus/dbus/v5"
)

// EnableCPUGroup gives a unit the CPU controller until the next boot, if it is the unit of this
// daemon. The unit files do not ask for that themselves, because with cgroups of version 1 it can
// take real-time scheduling away from other services.
func EnableCPUGroup(unit string) error {
	const defaultWeight = uint64(100)
	if !Running() || !isDaemonUnit(unit, os.Getpid()) {
		return nil
	}
	m, err := openManager(followUpWait)
	if err != nil {
		return err
	}
	defer m.close()
	const untilBoot = true
	weight := unitProperty{"CPUWeight", dbus.MakeVariant(defaultWeight)}
	return m.call("SetUnitProperties", unit, untilBoot, []unitProperty{weight}).Err
}

// isDaemonUnit reports whether a unit is scoutfs@.service, or the scope of [JoinScope]. The scope
// has the daemon's PID in its name, which daemonUnit makes.
func isDaemonUnit(unit string, pid int) bool {
	isService := strings.HasPrefix(unit, "scoutfs@") && strings.HasSuffix(unit, ".service")
	isScope := strings.HasPrefix(unit, "scoutfs-") && strings.HasSuffix(unit, fmt.Sprintf("-%d.scope", pid))
	return isService || isScope
}
