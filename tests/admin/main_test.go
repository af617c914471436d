// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

// Package admin tests what an administrator does on one host: commands, options, units,
// health and packages.
package admin

import (
	"testing"

	"scoutfs/tests/harness"
)

func TestMain(m *testing.M) {
	harness.Main(m, harness.Schedule{
		Alone: []string{"TestDeviceNumber"},
	})
}
