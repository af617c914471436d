// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package alloc_test

import (
	"testing"

	"scoutfs/alloc"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

func TestEvents(t *testing.T) {
	w := newWorld(t, 3000, 1024, nil)
	before := w.c.Events().Values()
	d := alloc.NewData(format.AllocRoot{}, format.AllocRoot{})
	must(t, d.Free(w.tx, 100, 10))
	must(t, d.Free(w.tx, 110, 10)) // two searches, and the merged extent replaces the first
	_, freed := d.Roots()
	_, _, err := alloc.MoveExtents(w.tx, new(format.AllocRoot), &freed, alloc.MoveOptions{Total: 5})
	must(t, err)
	got := w.c.Events().Values()
	for name, n := range before {
		got[name] -= n
	}
	testenv.WantCounts(t, got, map[string]uint64{
		"AllocFreeData": 2, "AllocMovedExtent": 1, "ExtOpInsert": 4, "ExtOpRemove": 2, "ExtOpNext": 3,
	})
}
