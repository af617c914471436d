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
// still have the text of a deleted file. Only a small file has its data in a record.
func TestFailedFlushEndsTheMount(t *testing.T) {
	v, r := MountOverRoute(t)
	v.Sh("echo kept > synced; sync synced")
	r.LosesCache.Store(true)
	out, err := v.TrySh("seq 10000 > small; sync small; echo recorded; seq 100000 > new; sync new")
	if err == nil {
		t.Errorf("the sync has succeeded: %s", out)
	}
	testenv.Await(t, "the daemon exits", func() bool { return v.PID() == 0 })
	if n := strings.Count(v.Log(), "a device has failed a flush"); n != 1 {
		t.Errorf("%d lines about the flush, want 1: %s", n, v.Log())
	}
	v.Mount()
	v.Prints("kept", "cat "+v.Mnt+"/synced")
	if strings.HasPrefix(out, "recorded") { // on a slow host, the commit may have come first
		v.Sh("seq 10000 | cmp - small")
	}
	v.Prints("0", "cat "+v.Mnt+"/* | grep -c "+DeletedText+" || true")
	v.Umount()
	v.Check()
}
