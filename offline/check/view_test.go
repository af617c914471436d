// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"testing"

	"scoutfs/btree"
	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/check"
)

// countItems reads all items through a view.
func countItems(v *vol) (items uint64, err error) {
	now, err := view.Newest(v.meta)
	if err != nil {
		return 0, err
	}
	c := now.Cursor()
	defer c.Close()
	for range c.Items(format.Key{}, format.KeyMax) {
		items++
	}
	return items, c.Err()
}

// compareWithView demands that a view can be read to an end whatever the damage. On a sound volume
// it must have as many items as the checker has found.
func compareWithView(t *testing.T, v *vol, r *check.Report) {
	t.Helper()
	if items, err := countItems(v); r.ExitCode() == check.ExitClean && (err != nil || items != r.Items) {
		t.Errorf("the view has %d items (%v), and the checker has found %d", items, err, r.Items)
	}
}

// The checker and a view each read the state of a merge by themselves.
func TestViewOfARunningMerge(t *testing.T) {
	v := rich(t, 2)
	startMerge(v)
	before := v.run()
	compareWithView(t, v, before)

	// The merge gets another input, and claims to be done. So that input does not count.
	v.changeLog(liveRid, func(lt *format.LogTrees) { lt.Flags, lt.FinalizeSeq = format.LogTreesFinalized, 41 })
	v.tx(func(tx *btree.Tx, s *format.Super) {
		for _, key := range []format.Key{
			format.KeyMergeRange(format.KeyInode(3400)), format.KeyMergeRequest(liveRid, requestSeq),
			format.KeyMergeComplete(completeSeq),
		} {
			must(t, tx.Delete(&s.LogMerge, &key))
		}
	})
	items, err := countItems(v)
	if after := v.run(); err != nil || items != after.Items || items == before.Items {
		t.Errorf("the view has %d items (%v); the checker has found %d, and %d before", items, err, after.Items,
			before.Items)
	}
}
