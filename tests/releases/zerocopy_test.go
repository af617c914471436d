// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"os"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// TestZeroCopyUpgrade: requests keep their pages while they wait for offline data, also across
// upgrades. Release 0.2 cannot take such a mount over.
func TestZeroCopyUpgrade(t *testing.T) {
	v, data := MountZeroCopy(NewKeylessVolume(t)), Stamped(9, 1<<20)
	NoError(t, "write", os.WriteFile(v.On("whole"), data, 0o600))
	var finish []func() error
	for name, script := range map[string]string{
		"a": "dd if=a of=copy bs=1M iflag=direct",
		"b": "dd if=whole of=b bs=1M seek=1 oflag=direct conv=notrunc",
		"c": "cmp c whole",
	} {
		stage, err := Archived(v.On(name), data)
		NoError(t, "release", err)
		ended := v.OfflineWait(script)
		finish = append(finish, stage, func() error { return <-ended })
	}
	v.AwaitPlaces(3)
	if old := os.Getenv("SCOUTFS_RELEASE_0_2"); old != "" {
		if out, err := v.Upgrade("--program=" + old); err == nil || !strings.Contains(out, "cannot take") {
			t.Errorf("upgrade to the release: %v: %s", err, out)
		}
	}
	upgradeUnderLoad(t, []*Volume{v}, Rounds(t))
	for _, step := range finish {
		NoError(t, "a program that has waited", step())
	}
	v.Sh("cmp copy whole; cat whole whole | cmp - b")
	if v.Counters("data_zero_copy_read")[0] == 0 {
		t.Error("the new program copies all reads")
	}
}
