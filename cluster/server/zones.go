// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"scoutfs/alloc"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// zoneBlocks is the volume option data_alloc_zone_blocks, 0 if not set.
func zoneBlocks(h *store.Hold) uint64 {
	o := &h.Super().VolOpt
	if o.SetBits>>format.VolOptDataAllocZoneBlocks&1 == 0 {
		return 0
	}
	return o.Values[format.VolOptDataAllocZoneBlocks]
}

// preferredZones finds the zones that a mount should get data blocks from: those that only
// this mount has, then those that no mount has. See doc/reference/protocol.md#data-zones.
func preferredZones(h *store.Hold, rid format.Rid) (z alloc.Zones, err error) {
	z.Blocks = zoneBlocks(h)
	if z.Blocks == 0 {
		return z, nil
	}
	var mine, others alloc.ZoneSet
	err = store.WalkLogTrees(h.Cache, &h.Super().LogsRoot, func(lt *format.LogTrees) error {
		set := &others
		if lt.Rid == rid {
			set = &mine
		}
		addZones(set, z.Blocks, lt)
		return nil
	})
	if err != nil {
		return z, err
	}
	var exclusive, vacant alloc.ZoneSet
	for i := range mine {
		exclusive[i] = mine[i] &^ others[i]
		vacant[i] = ^(mine[i] | others[i])
	}
	z.Prefer = []alloc.ZoneSet{exclusive, vacant}
	return z, nil
}

// addZones adds the zones of an item, which may be of another size.
func addZones(set *alloc.ZoneSet, size uint64, lt *format.LogTrees) {
	have := alloc.ZoneSet(lt.DataAllocZones)
	if lt.DataAllocZoneBlocks == 0 || have.Empty() {
		return
	}
	for n := range uint64(format.MaxZones) {
		if have.Has(n) && n < ^uint64(0)/lt.DataAllocZoneBlocks {
			set.AddExtent(size, format.Blkno(n*lt.DataAllocZoneBlocks), lt.DataAllocZoneBlocks)
		}
	}
}

// recordZones records which zones the mount's data space touches.
func recordZones(h *store.Hold, lt *format.LogTrees) error {
	set, err := alloc.TouchedZones(&h.Tx, &lt.DataAvail, zoneBlocks(h))
	lt.DataAllocZoneBlocks, lt.DataAllocZones = zoneBlocks(h), set
	return err
}
