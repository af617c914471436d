// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

// Package cluster tests members, elections, fences and file locks.
package cluster

import (
	"testing"

	"scoutfs/tests/harness"
)

func TestMain(m *testing.M) {
	harness.Main(m, harness.Schedule{
		Long: []string{"TestFenceByAgent"},
	})
}
