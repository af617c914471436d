// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mkfs

import (
	"fmt"
	"syscall"

	"scoutfs/block"
)

// fail returns a [block.DeviceError] that says why, and for which device, if any.
func fail(d block.Device, err error, why string, args ...any) error {
	why = fmt.Sprintf(why, args...)
	if d != nil {
		why = d.Name() + ": " + why
	}
	if _, plain := err.(syscall.Errno); !plain {
		why += ": " + err.Error()
	}
	return &block.DeviceError{Reason: why, Err: err}
}

func invalid(d block.Device, why string, args ...any) error {
	return fail(d, syscall.EINVAL, why, args...)
}
