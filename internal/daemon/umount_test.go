// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"strings"
	"testing"

	"scoutfs/internal/rundir"
	"scoutfs/mount"
)

// The umount of a member that other hosts need says so.
func TestExplainHeld(t *testing.T) {
	run := t.TempDir()
	r, err := rundir.Dir(run).Add("f.1.r.1", "data", "/mnt/a", mount.MountOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.MarkHeld(2); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	explainWait(r, run, "", false, &said)
	if !strings.Contains(said.String(), "committed") || !strings.Contains(said.String(), "unmount the other hosts") {
		t.Errorf("umount says %q", said.String())
	}
}
