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
