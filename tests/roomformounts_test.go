// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"strings"
	"testing"
)

// TestRoomForMounts compares health with the server, just below and above the size that two mounts
// need.
func TestRoomForMounts(t *testing.T) {
	const need = (16370 + 2*18311 + 4*4092) << 16
	for _, spare := range []int64{-1 << 20, 4 << 20} {
		v := newVolume(t, need+spare).mount()
		before := v.outputOf("health")()
		second := &volume{t: t, meta: v.meta, data: v.data, mnt: openDir(t), slot: -1, run: v.run}
		out, _ := second.mount().trySh("touch f")
		after := v.outputOf("health")()
		second.umount()
		v.umount()
		for part, text := range map[string]string{"no_room_for_mount": before, "No space": out, "space_full": after} {
			if strings.Contains(text, part) != (spare < 0) {
				t.Errorf("with %d spare bytes, %q is wrong in: %s", spare, part, text)
			}
		}
	}
}
