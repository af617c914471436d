// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

// Package exports tests the servers for NFS and SMB on a mount.
package exports

import (
	"testing"

	"scoutfs/tests/harness"
)

func TestMain(m *testing.M) {
	harness.Main(m, harness.Schedule{})
}
