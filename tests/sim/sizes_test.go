// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"context"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
)

// sizes are what a mounted volume's administrator can change in its super block. A change
// is durable when it is acknowledged, whatever else is.
type sizes struct {
	meta, data uint64 // blocks of 64 and of 4 KiB
	zone       uint64 // data_alloc_zone_blocks; 0: not set
}

func sizesOf(s *format.Super) sizes {
	return sizes{s.TotalMetaBlocks, s.TotalDataBlocks, s.VolOpt.Values[format.VolOptDataAllocZoneBlocks]}
}

// superSizes are the sizes that a disk's super block has.
func superSizes(t testing.TB, meta block.Device) sizes {
	t.Helper()
	sup, err := block.ReadSuper(meta)
	if err != nil {
		t.Fatal(err)
	}
	return sizesOf(sup)
}

// ask sends a change of sizes to the server. After a failed commit it is unknown whether the
// change was made; the same request completes it.
func (w *workload) ask(cmd format.NetCmd, req []byte, next sizes) error {
	w.next = next
	err := again(func() error {
		_, err := w.n.Client.Call(context.Background(), cmd, req)
		return err
	})
	if err == nil {
		w.sizes = next
	}
	return err
}

// resize lets the volume use a little more of a device, or of both.
func (w *workload) resize() error {
	next := w.sizes
	next.meta = min(next.meta+w.rng.Uint64N(3), uint64(w.n.d[metaDisk].Size())>>format.LargeShift)
	next.data = min(next.data+w.rng.Uint64N(1000), uint64(w.n.d[dataDisk].Size())>>format.SmallShift)
	w.logf("resize from %+v to %+v", w.sizes, next)
	return w.ask(format.CmdResizeDevices,
		format.Bytes(&format.NetResize{MetaBlocks: next.meta, DataBlocks: next.data}), next)
}

// setZones sets the option data_alloc_zone_blocks, or clears it.
func (w *workload) setZones() error {
	o, next, cmd := format.VolumeOptions{SetBits: 1 << format.VolOptDataAllocZoneBlocks}, w.sizes, format.CmdSetVolopt
	switch {
	case next.zone != 0 && w.rng.IntN(3) == 0:
		next.zone, cmd = 0, format.CmdClearVolopt
	case next.data > format.MinZoneBlocks:
		next.zone = format.MinZoneBlocks + w.rng.Uint64N(next.data-format.MinZoneBlocks)
		o.Values[format.VolOptDataAllocZoneBlocks] = next.zone
	default:
		return nil // the device is too small for zones
	}
	w.logf("data_alloc_zone_blocks from %d to %d", w.sizes.zone, next.zone)
	return w.ask(cmd, format.Bytes(&o), next)
}
