// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"slices"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/volume"
)

// TestWalkUnstable finds an inode of the open transaction, also where that begins a new lock group
// of the index.
func TestWalkUnstable(t *testing.T) {
	w := newWorld(t, 2)
	w.srv.Stop()
	super := readSuper(t, w.meta)
	super.Seq = format.LockGroup - 40
	ok(t, block.WriteSuper(w.meta, super))
	w.start()
	m := w.mount(mountOptions{})
	v := m.v()
	for seq := uint64(0); seq < format.LockGroup+2; {
		a, err := v.Setattr(root, format.RootIno, &volume.SetAttr{Valid: volume.SetMode, Mode: 0o755})
		ok(t, err)
		if seq == 0 && a.MetaSeq > format.LockGroup-4 {
			t.Fatalf("the first transaction is %d, too near to the next group", a.MetaSeq)
		}
		if seq = a.MetaSeq; seq > format.LockGroup-4 {
			list, err := v.WalkUnstable(root, volume.WalkEntry{Major: 1}, 10)
			if want := []volume.WalkEntry{{Major: seq, Ino: format.RootIno}}; err != nil || !slices.Equal(list, want) {
				t.Fatalf("the walk finds %v, want %v: %v", list, want, err)
			}
		}
		ok(t, v.Fsync(root, 0))
	}
	m.close()
	w.check()
}
