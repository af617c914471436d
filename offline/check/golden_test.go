// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"testing"

	"scoutfs/offline/check"
	"scoutfs/offline/check/checktest"
)

// TestGolden checks the original's volume: it is clean, except for a level 1 parent that a merge
// has left behind.
func TestGolden(t *testing.T) {
	v := &vol{t: t}
	v.meta, v.data = checktest.Golden(t)
	r := v.run()
	if !r.Clean() || r.ExitCode() != check.ExitClean || r.Doubtful != 0 {
		t.Errorf("%+v", r)
	}
	if len(r.Findings) != 1 || r.Findings[0].Rule != 17 || r.Findings[0].Severity != check.Oddity {
		t.Errorf("findings: %v", r.Findings)
	}
	if r.Inodes != 344 || r.Items != 2450 || r.DataUsed != 9122 || r.SrchEntries != 61 {
		t.Errorf("%+v", r)
	}
}
