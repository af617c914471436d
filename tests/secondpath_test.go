// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"testing"
)

// The commands for unmounted volumes see a mount through a second path, which shares no locks with
// the first.
func TestSecondPath(t *testing.T) {
	v := unformatted(t)
	meta, data, slot := v.meta, v.data, fmt.Sprintf("0,127.0.0.1,%d", v.port)
	v.loops()
	v.must("mkfs", "-A", "-Q", slot, v.meta, v.data)
	v.mount()
	v.sh("echo text > file; sync file")
	for _, args := range [][]string{
		{"mkfs", "-f", "-A", "-Q", slot, meta, data},
		{"mkfs", "-f", "-A", "-Q", slot, data, meta},
		{"check", meta, data},
		{"check", "--repair", "--yes", "--dead", meta, data},
	} {
		refused(t, []string{"on another host or through another path"}, args...)
	}
	if got := v.sh("cat file"); got != "text\n" {
		t.Errorf("the file has %q", got)
	}
}
