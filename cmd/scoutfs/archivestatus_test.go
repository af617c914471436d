// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"

	"scoutfs/archive"
	"scoutfs/archive/container"
)

// TestLsMarksCopies: `archive ls` says of each copy what is wrong with it.
func TestLsMarksCopies(t *testing.T) {
	for want, c := range map[string]container.Copy{
		"copy1":                    {Version: 2, Verified: 1},
		"copy1(unverified)":        {Version: 2},
		"copy1(stale)":             {Version: 1, Verified: 1},
		"copy1(mixed)":             {Version: 2, Verified: 1, IsMixed: true},
		"copy1(mixed)(unverified)": {Version: 2, IsMixed: true},
		"copy1(mixed)(damaged)":    {Version: 2, Verified: 1, IsMixed: true, Damaged: true},
		"copy1(stale)(mixed)":      {Version: 1, Verified: 1, IsMixed: true},
	} {
		c.Destination = "copy1"
		exact := container.Copy{Destination: "copy2", Version: 2, Verified: 1}
		s := &archive.FileStatus{Path: "db", State: "pending", Version: 2, Copies: []container.Copy{c, exact}}
		if line := describeFile(s, false)[0]; !strings.HasSuffix(line, " "+want+",copy2  db") {
			t.Errorf("the line is %q, want %s", line, want)
		}
	}
}
