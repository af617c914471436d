// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"testing"

	"scoutfs/daemon/health"
	"scoutfs/daemon/tapeservice"
	"scoutfs/tests/rig/testenv"
)

func TestManualHasHealthCodes(t *testing.T) {
	const page = "../../doc/reference/health.md"
	var codes, notices [][]string
	for _, c := range slices.Concat(health.Checks, tapeservice.Checks) {
		codes = append(codes, []string{"`" + c.Code + "`", c.Severity.String(), c.Summary})
	}
	for _, c := range healthNotices {
		notices = append(notices, []string{"`" + c.Code + "`", c.Summary})
	}
	testenv.Table(t, page, "Codes", codes)
	testenv.Table(t, page, "Notices", notices)
}
