// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package systemd

import (
	"os"
	"testing"
)

func TestOnlyOwnUnitGetsCPUGroup(t *testing.T) {
	for unit, want := range map[string]bool{
		daemonUnit("/mnt/archive", "scope"):   true,
		"scoutfs@mnt-archive.service":         true,
		daemonUnit("/mnt/archive", "service"): false, // the supervisor
		"scoutfs-mnt-archive-0.scope":         false,
		"session-3.scope":                     false,
		"mnt-archive.mount":                   false,
	} {
		if got := isDaemonUnit(unit, os.Getpid()); got != want {
			t.Errorf("%s: %v", unit, got)
		}
	}
}
