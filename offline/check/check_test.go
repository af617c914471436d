// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"bytes"
	"testing"

	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/offline/check/checktest"
)

func TestNewVolumes(t *testing.T) {
	for _, version := range []uint64{1, 2} {
		v := newVol(t, version)
		checktest.Verify(t, v.meta, v.data)
		if r := v.run(); r.Inodes != 1 || r.Items != 2 || r.MetaUsed != 7 {
			t.Errorf("version %d: %+v", version, r)
		}
	}
}

func TestRichVolumes(t *testing.T) {
	for _, version := range []uint64{1, 2} {
		v := rich(t, version)
		checktest.Verify(t, v.meta, v.data)
		if r := v.run(); r.Inodes != 1506 || r.Doubtful != 0 {
			t.Errorf("version %d: %+v", version, r)
		}
	}
}

func TestRunningMerge(t *testing.T) {
	v := rich(t, 2)
	startMerge(v)
	checktest.Verify(t, v.meta, v.data)
}

// addLog adds items to a mount's log tree.
func (v *vol) addLog(rid format.Rid, items itemMap) {
	v.t.Helper()
	lt := loadLog(v, rid)
	v.tx(func(tx *btree.Tx, s *format.Super) {
		all := itemMap{}
		must(v.t, put(tx, &lt.ItemRoot, items, lt.MaxItemSeq))
		must(v.t, btree.Walk(tx.Cache, &lt.ItemRoot, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
			all[it.Key] = nil
			return nil
		}))
		must(v.t, tx.Alloc.FreeBlock(lt.BloomRef.Blkno))
		bloom(v.t, tx, &lt, all)
		k := format.KeyLogTrees(rid, 1)
		must(v.t, tx.Update(&s.LogsRoot, &k, format.Bytes(&lt)))
	})
}

func total(total, count int64) []byte {
	return bytes.Clone(format.Bytes(&format.Totl{Total: uint64(total), Count: uint64(count)}))
}

// TestTotalOfTwoMounts has a total that one mount created, which still has its log tree, and that
// another mount changed, which has left.
func TestTotalOfTwoMounts(t *testing.T) {
	v := rich(t, 2)
	v.newXattr("scoutfs.totl.x.4.5.6", "3")
	v.addLog(liveRid, itemMap{format.KeyTotl(4, 5, 6): total(10, 1)})
	v.addLog(deadRid, itemMap{format.KeyTotl(4, 5, 6): total(-7, 0)})
	checktest.Verify(t, v.meta, v.data)
}

// TestEndOfMerge has a merge with some deleted inputs. The other inputs still have values that
// those had reverted.
func TestEndOfMerge(t *testing.T) {
	v := rich(t, 2)
	v.addLog(deadRid, itemMap{format.KeyTotl(4, 5, 6): total(10, 1), format.KeyXattrIndex(7, 8, fileIno, 9): {}})
	if r := v.run(); r.Counts.Errors != 2 {
		t.Errorf("before the merge: %v", r.Findings)
	}
	v.tx(func(tx *btree.Tx, s *format.Super) {
		must(t, tx.Insert(&s.LogMerge, new(format.KeyMergeStatus()), format.Bytes(&format.MergeStatus{Seq: statusSeq})))
	})
	checktest.Verify(t, v.meta, v.data)
}
