// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

// Package releases tests the data of earlier releases, upgrades, and mixed clusters.
package releases

import (
	"testing"

	"scoutfs/tests/harness"
)

func TestMain(m *testing.M) {
	harness.Main(m, harness.Schedule{
		Long: []string{"TestReleasedRecall", "TestReleasedRestore"},
	})
}
