// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn_test

import (
	"sync/atomic"
	"syscall"
	"testing"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/txn"
)

// deviceErrnos are numbers that mean something else above a device.
var deviceErrnos = []syscall.Errno{
	syscall.ENOLINK, syscall.ESTALE, syscall.ENOENT, syscall.ENOBUFS, syscall.EINTR, syscall.EINVAL,
	syscall.ESHUTDOWN, syscall.ECONNABORTED, syscall.ETIMEDOUT, syscall.ENODEV, syscall.EREMOTEIO,
}

// TestDeviceErrno loses a path to the devices in the middle of commits: a commit is repeated until
// it succeeds, whatever number the device reports.
func TestDeviceErrno(t *testing.T) {
	for _, errno := range deviceErrnos {
		t.Run(errno.Error(), func(t *testing.T) {
			d := newDisks(t)
			c := newCluster(t, d)
			c.meta = d.meta.Opener("mount")
			m := c.mount(options{cache: 1 << 20})
			lk := m.lock(lock.InodeGroup(0), format.LockWrite)
			key := format.KeyInode(5)
			m.do(func(tx *txn.Tx) error { return tx.Create(lk, &key, []byte("five")) })

			var dataFlush, write, flush atomic.Int32 // failures; each kind fails once
			d.data.SetFault(func(f simdisk.FaultOp) error {
				if f.Flush && dataFlush.CompareAndSwap(0, 1) {
					return errno
				}
				return nil
			})
			m.sync()
			m.do(func(tx *txn.Tx) error { return tx.Update(lk, &key, []byte("six")) })
			d.meta.SetFault(func(f simdisk.FaultOp) error {
				if f.Opener == "mount" &&
					(f.Flush && flush.CompareAndSwap(0, 1) || f.Write && write.CompareAndSwap(0, 1)) {
					return errno
				}
				return nil
			})
			m.sync()
			if got := m.engine.Metrics(); got.DataFlushFail != 1 || got.CommitFailed != 3 || write.Load() != 1 ||
				flush.Load() != 1 {
				t.Errorf("failed %d writes and %d flushes, metrics %+v", write.Load(), flush.Load(), got)
			}
			d.meta.SetFault(nil)
			m.close()
			m = newMount(t, d, options{rid: 9})
			if got := m.get(m.lock(lock.InodeGroup(0), format.LockRead), key); got != "six" {
				t.Error(got)
			}
			m.close()
		})
	}
}
