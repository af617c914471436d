// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"strings"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// The data device loses the blocks of a new file from its cache, and fails one flush. These blocks
// still have the text of a deleted file.
func TestFailedFlushEndsTheMount(t *testing.T) {
	v, r := MountOverRoute(t)
	v.Sh("echo kept > synced; sync synced")
	r.LosesCache.Store(true)
	if out, err := v.TrySh("seq 10000 > new; sync new"); err == nil {
		t.Errorf("the sync has succeeded: %s", out)
	}
	testenv.Await(t, "the daemon exits", func() bool { return v.PID() == 0 })
	if n := strings.Count(v.Log(), "a device has failed a flush"); n != 1 {
		t.Errorf("%d lines about the flush, want 1: %s", n, v.Log())
	}
	v.Mount()
	v.Prints("kept", "cat "+v.Mnt+"/synced")
	v.Prints("0", "cat "+v.Mnt+"/* | grep -c "+DeletedText+" || true")
	v.Umount()
	v.Check()
}
