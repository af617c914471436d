// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

// Package caches tests what several mounts see of each other, through the caches of Linux,
// mappings and appends.
package caches

import (
	"testing"

	"scoutfs/tests/harness"
)

func TestMain(m *testing.M) {
	harness.Main(m, harness.Schedule{
		Long: []string{"TestDifferential", "TestCallsByPath"},
	})
}
