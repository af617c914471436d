// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package health

import (
	"scoutfs/alloc"
	"scoutfs/format"
	"scoutfs/mount"
)

// hasRoomFor reports whether files can be created with more mounts than the volume has. It is true
// if that is not known. See doc/reference/protocol.md#low-space.
func hasRoomFor(v *mount.Vitals, more int) bool {
	n := len(v.Mounts)
	need := alloc.MetaLowMark(n+more) - alloc.MetaReserve(n)
	return v.Space == nil || n == 0 || v.Space.Meta.Free > need*format.LargeSize
}

func noRoomForMount(f *Facts, found report) {
	if hasRoomFor(f.Vitals, 0) && !hasRoomFor(f.Vitals, 1) {
		found(f.command("df -h -p"), "another mount would take 1.37 GiB of the metadata device, and creating files "+
			"would then fail with ENOSPC on all mounts: remove files, or grow it with scoutfs resize-devices")
	}
}
