// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"fmt"
	"syscall"

	"scoutfs/format"
)

// ErrNoRecall is the error of a read of offline data on a read-only volume. It matches EIO, and the
// volume has logged it.
var ErrNoRecall = fmt.Errorf("volume: the data is offline, and the devices are read-only: %w", syscall.EIO)

// mayLock refuses the locks with which each change begins if the volume is read-only.
func (v *Volume) mayLock(mode format.LockMode) error {
	if v.readOnly && mode != format.LockRead {
		return syscall.EROFS
	}
	return nil
}

// logNoRecall explains [ErrNoRecall], of which a program sees only EIO.
func (v *Volume) logNoRecall(ino format.Ino, iblock uint64) {
	v.rare.Error("offline", "a read of offline data fails, since nothing can be recalled to read-only devices: "+
		"read the file on the live volume, or restore it from the archive",
		"ino", ino, "offset", iblock<<format.SmallShift)
}
