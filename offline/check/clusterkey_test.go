// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"testing"

	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/quorum/clusterkey"
	"scoutfs/tests/rig/simdisk"
)

func TestKeyBlocks(t *testing.T) {
	const first = int64(clusterkey.FirstBlkno) << format.SmallShift
	const inSecret = 70
	v := rich(t, 2)
	want := func(state string, errors, warnings uint64) {
		t.Helper()
		r := v.survive()
		if uint64(r.Counts.Errors) != errors || uint64(r.Counts.Warnings) != warnings {
			t.Errorf("%s: %+v: %v", state, r.Counts, r.Findings)
		}
		for _, f := range r.Findings {
			if f.Severity != check.Oddity && f.Rule != 5 {
				t.Errorf("%s: %v", state, f)
			}
		}
	}
	sup := v.super()
	_, err := clusterkey.Blocks{Dev: v.meta, Fsid: sup.Hdr.Fsid, UUID: sup.UUID}.Change(&sup.Quorum, clusterkey.OpOn)
	must(t, err)
	want("a key", 0, 0)

	v.meta.SetFault(func(op simdisk.FaultOp) error {
		if op.Off>>format.LargeShift == 0 {
			return simdisk.ErrInjected
		}
		return nil
	})
	want("both blocks unreadable", 1, 0)
	v.meta.SetFault(nil)

	v.meta.Corrupt(first+inSecret, 1)
	want("one block damaged", 0, 1)
	v.meta.Corrupt(first+format.SmallSize+inSecret, 1)
	want("both blocks damaged", 1, 0)
}
