// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import "scoutfs/format"

// namingKernel is a [KernelCache] that can drop names for less than InvalidateNames costs.
type namingKernel interface {
	// InvalidateGroupNames drops at least the names in the directories of the lock group of ino.
	InvalidateGroupNames(ino format.Ino)
}

// dropNames makes the kernel forget the names in the directories of a group.
func (v *Volume) dropNames(grp uint64) {
	if k, ok := v.kernel.(namingKernel); ok {
		k.InvalidateGroupNames(format.Ino(grp * format.LockGroup))
	} else {
		v.kernel.InvalidateNames()
	}
}
