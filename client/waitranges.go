// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"math"
	"syscall"

	"scoutfs/format"
)

// WaitingAt returns the first offsets at which applications of this mount wait for an inode, in
// ascending order.
func (m *Mount) WaitingAt(ino format.Ino) (offsets []int64, _ error) {
	for e, err := range m.root.DataWaiting(ino-1, math.MaxUint64) {
		if err != nil || e.Ino != ino {
			return offsets, err
		}
		if offsets = append(offsets, int64(e.Iblock)<<format.SmallShift); len(offsets) == waitersPage {
			break
		}
	}
	return offsets, nil
}

// HasWaitingWriter reports whether an application of this mount waits to change an inode.
func (m *Mount) HasWaitingWriter(ino format.Ino) (bool, error) {
	for e, err := range m.root.DataWaiting(ino-1, math.MaxUint64) {
		if err != nil || e.Ino != ino {
			return false, err
		}
		if e.Op != format.IocDataWaitRead {
			return true, nil
		}
	}
	return false, nil
}

// FailWaitersIn gives an error to the applications of this mount that wait for a range of an inode.
func (m *Mount) FailWaitersIn(ino format.Ino, off, n int64, errno syscall.Errno) error {
	const all = format.IocDataWaitRead | format.IocDataWaitWrite | format.IocDataWaitChangeSize
	_, err := m.root.DataWaitErr(format.IocDataWaitErrArgs{
		Ino: ino, Offset: uint64(off), Count: uint64(n), Op: all, Err: -int64(errno),
	})
	return err
}
