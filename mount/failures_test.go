// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// A device counts as stalled while one kind of its requests keeps failing, but not for one bad
// sector.
func TestFailingDevice(t *testing.T) {
	const bad = 1 << 20
	for name, c := range map[string]struct {
		fails func(simdisk.FaultOp) bool
		want  time.Duration
	}{
		"writes":     {func(op simdisk.FaultOp) bool { return op.Write }, 20 * time.Second},
		"reads":      {func(op simdisk.FaultOp) bool { return !op.Write && !op.Flush }, 20 * time.Second},
		"one sector": {func(op simdisk.FaultOp) bool { return !op.Write && op.Off == bad }, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			disk := simdisk.New(2*bad, simdisk.Options{})
			disk.SetFault(func(op simdisk.FaultOp) error {
				if c.fails(op) {
					return simdisk.ErrInjected
				}
				return nil
			})
			m, d, buf := &Mount{}, newFencedDevice(disk), block.AlignedBuf(format.SmallSize)
			defer block.FreeBuf(buf)
			use := func() time.Duration {
				time.Sleep(2 * time.Second)
				_, _, _ = block.ReadAt(d, buf, bad), block.WriteAt(d, buf, bad), d.Flush()
				m.watchFailures(d)
				m.loops.Wait()
				return d.Stalled()
			}
			for range 10 {
				use()
			}
			if got := use(); got != c.want {
				t.Errorf("%s: stalled for %v, want %v", name, got, c.want)
			}
			disk.SetFault(nil)
			if got := use(); got != 0 {
				t.Errorf("%s: stalled for %v after the device is back", name, got)
			}
		})
	}
}
