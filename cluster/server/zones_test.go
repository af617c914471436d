// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"testing"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/freeextents"
)

// setZones sets the volume option data_alloc_zone_blocks, or clears it (0).
func (m *mount) setZones(blocks uint64) {
	m.t.Helper()
	o, cmd := format.VolumeOptions{SetBits: 1}, format.CmdClearVolopt
	if o.Values[0] = blocks; blocks > 0 {
		cmd = format.CmdSetVolopt
	}
	_, err := m.l.Call(m.t.Context(), cmd, format.Bytes(&o))
	must(m.t, err)
}

// zones are the zones that the mount's free extents lie in, which its log tree must
// name.
func (m *mount) zones(size uint64) (set alloc.ZoneSet) {
	m.t.Helper()
	must(m.t, freeextents.Walk(m.c, &m.lt.DataAvail, func(start format.Blkno, n uint64) error {
		set.AddExtent(size, start, n)
		return nil
	}))
	if m.lt.DataAllocZoneBlocks != size || set != m.lt.DataAllocZones {
		m.t.Errorf("zones of %d blocks: %x, extents are in %x of %d", m.lt.DataAllocZoneBlocks,
			m.lt.DataAllocZones, set, size)
	}
	return set
}

// TestZones has mounts use up much data space while the size of zones changes: as long
// as there are zones for all, no two mounts share one.
func TestZones(t *testing.T) {
	const zone = 1 << 20
	v := newVolumeOf(t, 1, 8*metaBlocks, 64*zone)
	s := v.start()
	var ms []*mount
	for rid := range format.Rid(4) {
		ms = append(ms, v.mount(s, 7+rid, 0, nil))
	}
	separate := func(size uint64) {
		t.Helper()
		var all alloc.ZoneSet
		for i, m := range ms {
			must(t, m.open(t.Context()))
			set := m.zones(size)
			for j := range set {
				if all[j]&set[j] != 0 {
					t.Errorf("mount %d shares zones %x of %d blocks with others", i, all[j]&set[j], size)
				}
				all[j] |= set[j]
			}
			m.use(900_000)
			must(t, m.commit(t.Context(), 1))
		}
	}
	ms[0].setZones(zone)
	for range 4 {
		separate(zone)
	}
	ms[0].setZones(2 * zone) // zones of log trees have the old size at first
	for _, m := range ms {
		must(t, m.open(t.Context()))
		m.zones(2 * zone)
		must(t, m.commit(t.Context(), 1))
	}
	ms[0].setZones(0)
	must(t, ms[0].open(t.Context()))
	if ms[0].zones(0) != (alloc.ZoneSet{}) {
		t.Error("zones without the option")
	}
	must(t, ms[0].commit(t.Context(), 1))
	ms[0].setZones(zone)
	for _, m := range ms {
		must(t, m.l.Farewell(t.Context()))
	}
	_, trees := v.audit()
	for i := range trees {
		if lt := &trees[i]; lt.DataAllocZoneBlocks != 0 || lt.DataAllocZones != [16]uint64{} {
			t.Errorf("reclaimed log tree has zones %+v", lt)
		}
	}
}

// use makes files of so many blocks in all.
func (m *mount) use(blocks uint64) {
	m.t.Helper()
	for blocks > 0 {
		start, n, err := m.data.Alloc(m.tx, blocks)
		must(m.t, err)
		m.own(start, n)
		blocks -= n
	}
}

// own makes a file of an extent.
func (m *mount) own(start format.Blkno, n uint64) {
	m.t.Helper()
	m.next++
	m.files[m.next] = extent{start, n}
	x, key := format.Extent{Blkno: start}, m.fileKey(m.next, n)
	must(m.t, m.put(btree.Item{Key: key, Seq: m.lt.GetTransSeq, Val: format.Bytes(&x)}))
}

// TestZonesGrown uses up a volume that the original has made larger: it keeps the size of
// zones, so that the new blocks lie beyond the last one that a log tree can name.
func TestZonesGrown(t *testing.T) {
	const zone, end = format.MinZoneBlocks, format.MaxZones * format.MinZoneBlocks
	v := newVolumeOf(t, 1, metaBlocks, end+6*zone)
	old, err := server.OpenOffline(v.meta)
	must(t, err)
	must(t, old.Commit(func(tx *btree.Tx, s *format.Super) error {
		s.VolOpt.SetBits, s.VolOpt.Values[format.VolOptDataAllocZoneBlocks] = 1, zone
		// A file has all zones but the last two.
		x, key := format.Extent{Blkno: format.FirstDataBlkno}, format.KeyExtent(5, end,
			end-2*zone-uint64(format.FirstDataBlkno))
		return errors.Join(alloc.RemoveExtent(tx, &s.DataAlloc, x.Blkno, key.Third),
			tx.Insert(&s.FSRoot, &key, format.Bytes(&x)))
	}))
	old.Close()
	if _, _, err := block.ReadSupers(v.meta, v.data); err != nil {
		t.Fatal(err)
	}
	s := v.start()
	ms := []*mount{v.mount(s, 7, 0, nil), v.mount(s, 8, 0, nil)}
	for round := 0; v.readSuper().DataAlloc.TotalLen > 0; round++ {
		for i, m := range ms {
			must(t, m.open(t.Context()))
			set := m.zones(zone)
			if own := format.MaxZones - 2 + uint64(i); round == 0 && !set.Has(own) || round > 0 && !set.Empty() {
				t.Errorf("round %d: mount %d has zones %x", round, i, set)
			}
			m.use(m.lt.DataAvail.TotalLen)
			must(t, m.commit(t.Context(), 1))
		}
	}
	v.audit()
}
