// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"testing"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/internal/test/simdisk"
)

// TestFailedFlushOfAStamp shows that the next commit learns of the failure if file data was at
// risk.
func TestFailedFlushOfAStamp(t *testing.T) {
	disk := simdisk.New(1<<20, simdisk.Options{})
	d := newFencedDevice(disk)
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	for _, blkno := range []format.Blkno{format.FirstDataBlkno, format.SuperBlkno + 1} {
		if err := block.WriteAt(d, buf, int64(blkno)<<format.SmallShift); err != nil {
			t.Fatal(err)
		}
		disk.SetFault(func(simdisk.FaultOp) error { return simdisk.ErrInjected })
		if (asideDevice{d}).Flush() == nil {
			t.Fatal("the flush did not fail")
		}
		disk.SetFault(nil)
		if err := d.Flush(); (err != nil) != (blkno == format.FirstDataBlkno) {
			t.Errorf("the flush after a write of block %d: %v", blkno, err)
		}
		if err := d.Flush(); err != nil {
			t.Errorf("the flush after that: %v", err)
		}
	}
}

// lateReturn is a device that calls a function when its operations are done, before it returns.
type lateReturn struct {
	block.Device
	done func()
}

func (d *lateReturn) Do(ops []block.Op) error {
	defer d.done()
	return d.Device.Do(ops)
}

// TestFailedFlushBesideAWrite: the device can lose a write whose caller has not continued yet.
func TestFailedFlushBesideAWrite(t *testing.T) {
	disk := simdisk.New(1<<20, simdisk.Options{})
	late := &lateReturn{Device: disk}
	d := newFencedDevice(late)
	late.done = func() {
		disk.SetFault(func(simdisk.FaultOp) error { return simdisk.ErrInjected })
		defer disk.SetFault(nil)
		if (asideDevice{d}).Flush() == nil {
			t.Error("the flush did not fail")
		}
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.WriteAt(d, buf, int64(format.FirstDataBlkno)<<format.SmallShift); err != nil {
		t.Fatal(err)
	}
	if d.Flush() == nil {
		t.Error("the flush of the next commit hides the failure")
	}
}
