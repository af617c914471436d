// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

// Package posix tests the system calls, ioctls and tree commands of a mount.
package posix

import (
	"testing"

	"scoutfs/tests/harness"
)

func TestMain(m *testing.M) {
	harness.Main(m, harness.Schedule{
		Long: []string{"TestPrograms", "TestAgeingBesideExt4"},
	})
}
