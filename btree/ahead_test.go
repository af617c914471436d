// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree_test

import (
	"testing"

	"scoutfs/btree"
)

// TestReadAhead: changes of what was read ahead do not read the device.
func TestReadAhead(t *testing.T) {
	for step, leaves := range map[int]int{1: 16, 1000: 16, 19999: 1} {
		e := filled(t, 20000, 100)
		e.reopen()
		var items []*btree.Item
		for n := step; n <= 20000; n += step {
			items = append(items, &btree.Item{Key: *key(n), Seq: 3, Val: value(n, 100)})
		}
		n := btree.ReadAhead(e.cache, &e.root, items)
		reads := e.disk.Counters()
		if got := e.cache.Metrics().Blocks; got != int64(1+leaves) {
			t.Errorf("step %d: %d blocks in memory, want the root and %d leaves", step, got, leaves)
		}
		i := 0
		_, done, err := e.tx.MergeItems(&e.root, btree.MergeOptions{}, func() (*btree.Item, bool) {
			i++
			return items[min(i, len(items))-1], i <= n
		})
		e.must(err)
		if !done {
			t.Fatal("merge stopped")
		}
		if got := e.disk.Counters(); got.Reads != reads.Reads {
			t.Errorf("step %d: %d reads for %d items that were read ahead", step, got.Reads-reads.Reads, n)
		}
	}
}
