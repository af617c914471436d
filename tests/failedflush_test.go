// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"strings"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// The data device loses the blocks of a new file from its cache, and fails one flush. These blocks
// still have the text of a deleted file.
func TestFailedFlushEndsTheMount(t *testing.T) {
	v, r := mountOverRoute(t)
	v.sh("echo kept > synced; sync synced")
	r.losesCache.Store(true)
	if out, err := v.trySh("seq 10000 > new; sync new"); err == nil {
		t.Errorf("the sync has succeeded: %s", out)
	}
	testenv.Await(t, "the daemon exits", func() bool { return v.pid() == 0 })
	if n := strings.Count(v.log(), "a device has failed a flush"); n != 1 {
		t.Errorf("%d lines about the flush, want 1: %s", n, v.log())
	}
	v.mount()
	v.prints("kept", "cat "+v.mnt+"/synced")
	v.prints("0", "cat "+v.mnt+"/* | grep -c "+deletedText+" || true")
	v.umount()
	v.check()
}
