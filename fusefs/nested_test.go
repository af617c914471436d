// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"testing"

	"scoutfs/internal/host/procfs"
)

func TestMountedBelow(t *testing.T) {
	table := []procfs.Mount{
		{ID: "22", Parent: "1", Dev: "259:1", Point: "/"},
		{ID: "30", Parent: "22", Dev: "0:50", Point: "/mnt/a"},
		{ID: "31", Parent: "22", Dev: "0:51", Point: "/mnt/b"},
		{ID: "32", Parent: "22", Dev: "0:50", Point: "/bound"},
		{ID: "33", Parent: "31", Dev: "0:52", Point: "/mnt/b/with space"},
	}
	for dev, want := range map[string]string{"0:50": "", "0:51": "/mnt/b/with space", "0:52": "", "": ""} {
		if got := mountedBelow(table, dev); got != want {
			t.Errorf("below %s: %q, want %q", dev, got, want)
		}
	}
	if got := mountedBelow(append(table, procfs.Mount{ID: "34", Parent: "32", Dev: "0:53", Point: "/bound/sub"}),
		"0:50"); got != "/bound/sub" {
		t.Errorf("below a bind mount: %q", got)
	}
}
