// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"syscall"

	"scoutfs/cluster/messages"
	"scoutfs/format"
	"scoutfs/volume"
)

// fitrim is the ioctl of fstrim(8).
const fitrim format.IoctlNr = 0xc0185879

// trim serves FITRIM. See doc/reference/ioctls.md#fitrim.
func (r *request) trim() (int, error) {
	if !r.caller.Has(volume.CapSysAdmin) {
		return 0, syscall.EPERM
	}
	var a messages.TrimRange
	if _, err := binary.Decode(r.in, binary.NativeEndian, &a); err != nil {
		return 0, syscall.EFAULT
	}
	if err := r.mayChange(); err != nil {
		return 0, err
	}
	bytes, err := r.f.vol.Trim(&r.caller, a)
	if err != nil {
		return 0, err
	}
	a.Len = bytes
	if _, err := binary.Encode(r.out, binary.NativeEndian, &a); err != nil {
		return 0, syscall.EFAULT
	}
	return 0, nil
}
