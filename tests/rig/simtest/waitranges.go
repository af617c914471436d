// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"math"
	"syscall"

	"scoutfs/format"
)

func (v mount) WaitingAt(ino format.Ino) ([]int64, error) {
	return get(v, "WaitingAt", ino, "", func(r *request) (offsets []int64, _ error) {
		for _, w := range r.DataWaiting(ino-1, math.MaxUint64, 4096) {
			if w.Ino == ino {
				offsets = append(offsets, int64(w.Iblock)<<format.SmallShift)
			}
		}
		return offsets, nil
	})
}

func (v mount) FailWaitersIn(ino format.Ino, off, n int64, errno syscall.Errno) error {
	const all = format.IocDataWaitRead | format.IocDataWaitWrite | format.IocDataWaitChangeSize
	return v.call("FailWaitersIn", ino, "", func(r *request) error {
		first, last := uint64(off)>>format.SmallShift, uint64(off+n-1)>>format.SmallShift
		_, err := r.FailWaiting(r.c, ino, first, last+1, all, errno)
		return err
	})
}

func (v mount) HasWaitingWriter(ino format.Ino) (bool, error) {
	return get(v, "HasWaitingWriter", ino, "", func(r *request) (has bool, _ error) {
		for _, w := range r.DataWaiting(ino-1, math.MaxUint64, 4096) {
			has = has || w.Ino == ino && w.Op != format.IocDataWaitRead
		}
		return has, nil
	})
}
