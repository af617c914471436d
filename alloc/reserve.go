// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package alloc

import "scoutfs/format"

// MountReserve is how many metadata blocks each mount adds to [MetaReserve].
const MountReserve = 2*format.AllocListNr + 1028 + 913

// MetaReserve is how many metadata blocks must be free for a server and its mounts to continue.
func MetaReserve(mounts int) uint64 {
	return 2*format.AllocListNr + uint64(max(1, mounts))*MountReserve
}

// MetaLowMark is the number of free metadata blocks at which metadata becomes low. Beyond the
// reserve, it has half of each list of free blocks. See doc/reference/protocol.md#low-space.
func MetaLowMark(mounts int) uint64 {
	return MetaReserve(mounts) + uint64(2+max(1, mounts))*(format.AllocListNr/2)
}
