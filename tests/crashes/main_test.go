// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

// Package crashes tests kills, power cuts, signals, and devices that fail or hang.
package crashes

import (
	"testing"

	"scoutfs/tests/harness"
)

func TestMain(m *testing.M) {
	harness.Main(m, harness.Schedule{
		Long:  []string{"TestHosts", "TestDamagedMetadata"},
		Alone: []string{"TestSync", "TestSyncBesideRelease", "TestSyncOnHungDevice"},
	})
}
