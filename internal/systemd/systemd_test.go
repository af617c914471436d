// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package systemd

import "testing"

// The names are those of systemd-escape --path --suffix=mount.
func TestMountUnit(t *testing.T) {
	for dir, want := range map[string]string{
		"/":               "-.mount",
		"/mnt/archive":    "mnt-archive.mount",
		"/mnt/a-b c":      `mnt-a\x2db\x20c.mount`,
		"/.hidden/.x_1:2": `\x2ehidden-.x_1:2.mount`,
		"/mnt/größe":      `mnt-gr\xc3\xb6\xc3\x9fe.mount`,
	} {
		if got := MountUnit(dir); got != want {
			t.Errorf("%s: %s, should be %s", dir, got, want)
		}
	}
}
