// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"strings"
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

// The checker does not call a pair of devices clean that a mount refuses.
func TestCheckOfStaleCopy(t *testing.T) {
	v := newVolume(t).mount()
	v.sh("echo old > file")
	v.umount()
	copyImage(t, v.data, v.data+".old")
	v.mount()
	v.sh("echo new > file")
	v.umount()
	out, err := v.scoutfs("check", v.meta, v.data+".old")
	if err == nil || !strings.Contains(out, "warning: rule 1: devices: data device "+v.data+".old is a stale copy") {
		t.Errorf("check: %v\n%s", err, out)
	}
	for _, flag := range []string{"--repair", "--salvage"} {
		if out, _ := v.scoutfs("check", flag, v.meta, v.data+".old"); strings.Count(out, "is a stale copy") != 1 {
			t.Errorf("check %s:\n%s", flag, out)
		}
	}
}
