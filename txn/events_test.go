// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn_test

import (
	"testing"

	"scoutfs/cluster/lock"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/txn"
)

func TestEvents(t *testing.T) {
	c := newCluster(t, newDisks(t))
	a, b := c.mount(options{rid: 1}), c.mount(options{rid: 2})
	group, totals := a.lock(lock.InodeGroup(2048), format.LockWrite), a.lock(lock.Totl(), format.LockWriteOnly)
	key, gone, total := format.KeyInode(2050), format.KeyInode(2051), format.KeyTotl(1, 2, 3)
	a.do(func(tx *txn.Tx) error { return tx.Create(group, &key, []byte("one")) })
	a.do(func(tx *txn.Tx) error { return tx.Update(group, &key, []byte("two")) })
	a.do(func(tx *txn.Tx) error { return tx.Create(group, &gone, nil) })
	a.do(func(tx *txn.Tx) error { return tx.Delete(group, &gone) })
	a.do(func(tx *txn.Tx) error { return tx.Delta(totals, &total, 10, 1) })
	tx := a.begin()
	if _, _, err := tx.AllocData(1); err != nil {
		t.Fatal(err)
	}
	tx.Undo()
	a.sync()
	testenv.WantCounts(t, a.engine.Events(), map[string]uint64{
		"ItemCreate": 2, "ItemUpdate": 1, "ItemDelete": 1, "ItemDelta": 1, "ItemLookup": 0,
		"ItemWriteDirty": 1, "ItemDeltaWritten": 1, "ItemClearDirty": 3,
		"ItemPageAlloc": 2, "ItemPageMarkDirty": 2, "ItemPageClearDirty": 2,
		"ForestReadItems": 1, "ForestSetBloomBits": 2, "AllocAllocData": 1,
	})

	if err := a.engine.Revoke(group, format.LockWrite, format.LockNull, 0); err != nil {
		t.Fatal(err)
	}
	testenv.WantCounts(t, a.engine.Events(), map[string]uint64{
		"ItemInvalidate": 1, "ItemInvalidatePage": 1, "ItemPageFree": 1,
	})
	a.closeOnly()

	written, untouched := b.lock(lock.InodeGroup(2048), format.LockRead), b.lock(lock.InodeGroup(1), format.LockRead)
	b.get(written, key)
	b.get(untouched, format.KeyInode(1))
	if _, err := b.engine.Next(ctx, written, &key, nil, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := b.engine.NextHint(ctx, &key); err != nil {
		t.Fatal(err)
	}
	testenv.WantCounts(t, b.engine.Events(), map[string]uint64{
		"ItemLookup": 2, "ItemNext": 1, "ForestReadItems": 2, "ForestRootsNextHint": 1,
		"ForestBloomPass": 1, "ForestBloomFail": 1, "ItemReadPagesRetry": 0,
	})
	b.close()
}
