// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// TestRoomForMounts compares health with the server, just below and above the size that two mounts
// need.
func TestRoomForMounts(t *testing.T) {
	const need = (16370 + 2*18311 + 4*4092) << 16
	for _, spare := range []int64{-1 << 20, 4 << 20} {
		v := NewVolume(t, need+spare).Mount()
		before := v.OutputOf("health")()
		second := &Volume{T: t, Meta: v.Meta, Data: v.Data, Mnt: OpenDir(t), Slot: -1, Run: v.Run}
		out, _ := second.Mount().TrySh("touch f")
		after := v.OutputOf("health")()
		second.Umount()
		v.Umount()
		for part, text := range map[string]string{"no_room_for_mount": before, "No space": out, "space_full": after} {
			if strings.Contains(text, part) != (spare < 0) {
				t.Errorf("with %d spare bytes, %q is wrong in: %s", spare, part, text)
			}
		}
	}
}
