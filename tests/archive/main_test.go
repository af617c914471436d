// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

// Package archive tests the archiver with its destinations, imports and tapes.
package archive

import (
	"testing"

	"scoutfs/tests/harness"
)

func TestMain(m *testing.M) {
	harness.Main(m, harness.Schedule{})
}
