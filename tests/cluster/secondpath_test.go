// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"fmt"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// The commands for unmounted volumes see a mount through a second path, which shares no locks with
// the first.
func TestSecondPath(t *testing.T) {
	v := Unformatted(t)
	meta, data, slot := v.Meta, v.Data, fmt.Sprintf("0,127.0.0.1,%d", v.Port)
	v.Loops()
	v.Must("mkfs", "-A", "-Q", slot, v.Meta, v.Data)
	v.Mount()
	v.Sh("echo text > file; sync file")
	for _, args := range [][]string{
		{"mkfs", "-f", "-A", "-Q", slot, meta, data},
		{"mkfs", "-f", "-A", "-Q", slot, data, meta},
		{"check", meta, data},
		{"check", "--repair", "--yes", "--dead", meta, data},
	} {
		Refused(t, []string{"on another host or through another path"}, args...)
	}
	if got := v.Sh("cat file"); got != "text\n" {
		t.Errorf("the file has %q", got)
	}
}

// The checker does not call a pair of devices clean that a mount refuses.
func TestCheckOfStaleCopy(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo old > file")
	v.Umount()
	CopyImage(t, v.Data, v.Data+".old")
	v.Mount()
	v.Sh("echo new > file")
	v.Umount()
	out, err := v.Scoutfs("check", v.Meta, v.Data+".old")
	if err == nil || !strings.Contains(out, "warning: rule 1: devices: data device "+v.Data+".old is a stale copy") {
		t.Errorf("check: %v\n%s", err, out)
	}
	for _, flag := range []string{"--repair", "--salvage"} {
		if out, _ := v.Scoutfs("check", flag, v.Meta, v.Data+".old"); strings.Count(out, "is a stale copy") != 1 {
			t.Errorf("check %s:\n%s", flag, out)
		}
	}
}
