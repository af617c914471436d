// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import "testing"

func TestMountedBelow(t *testing.T) {
	const table = `22 1 259:1 / / rw,relatime shared:1 - ext4 /dev/vda rw
30 22 0:50 / /mnt/a rw,relatime shared:9 - fuse.scoutfs /dev/x rw
31 22 0:51 / /mnt/b rw,relatime shared:9 - fuse.scoutfs /dev/y rw
32 22 0:50 /dir /bound rw,relatime shared:9 - fuse.scoutfs /dev/x rw
33 31 0:52 / /mnt/b/with\040space rw shared:10 - tmpfs none rw
`
	for dev, want := range map[string]string{"0:50": "", "0:51": `/mnt/b/with\040space`, "0:52": "", "": ""} {
		if got := mountedBelow(table, dev); got != want {
			t.Errorf("below %s: %q, want %q", dev, got, want)
		}
	}
	if got := mountedBelow(table+"34 32 0:53 / /bound/sub rw - tmpfs none rw\n", "0:50"); got != "/bound/sub" {
		t.Errorf("below a bind mount: %q", got)
	}
}
