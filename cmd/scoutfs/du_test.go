// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestDuRefusesOptions(t *testing.T) {
	for options, want := range map[string]string{
		"--by owner":           "give one of user, group, project, age, size, state, dir",
		"--by age --time now":  "give one of mtime, atime, ctime",
		"--time atime":         "--time is only for",
		"-d -1":                "--max-depth needs a number from 0 on",
		"--by user -d 1":       "is only for --by dir",
		"--html f --json":      "excludes --json",
		"--html f --by user":   "excludes --json and --by",
		"--html= no/such/path": "--html needs a file",
	} {
		if r := scoutfs(strings.Fields("du " + options)...); r.code != 64 || !strings.Contains(r.errOut, want) {
			t.Errorf("du %s: %+v, want %q", options, r, want)
		}
	}
}
