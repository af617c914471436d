// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package dump_test

import (
	"testing"

	"scoutfs/format"
	"scoutfs/offline/dump"
)

// TestNamesOfOriginal has structures that the golden volume lacks, as the original prints them:
// keys of free extents in a parent block, and the lists of a log tree, whose names in JSON have
// no prefix.
func TestNamesOfOriginal(t *testing.T) {
	v := newVolume(t)
	v.fill()
	a := v.putTree(930, 0, kv{key: format.KeyFreeBlkno(64, 10)})
	b := v.putTree(931, 0, kv{key: format.KeyFreeOrder(64, 10)})
	v.super.DataAlloc.Root = format.BtreeRoot{Height: 2, Ref: v.putTree(932, 1,
		kv{format.KeyFreeBlkno(64, 10), ref(a)}, kv{format.KeyFreeOrder(64, 10), ref(b)},
		kv{format.KeyMax, ref(v.putTree(933, 0, kv{key: format.KeyFreeOrder(80, 10)}))})}
	v.putSuper()
	text, err := v.print(dump.Options{})
	if err != nil {
		t.Error(err)
	}
	v.wants(text, err, "    free extent: blkno 64 len 10 end 73\n    ref blkno 930 seq 7\n",
		"    free extent: blkno 64 len 10 order 1\n    ref blkno 931 seq 7\n",
		"    255.18446744073709551615.255.18446744073709551615.18446744073709551615.255\n    ref blkno 933 seq 7\n",
		"lt_meta_avail alloc_list_block blkno 920\n", "\nmeta_avail alloc_list_block blkno 921\n")
	text, err = v.print(dump.Options{JSON: true})
	v.wants(text, err, `"of":"log_trees 0000000000000007.1 meta_avail","blkno":920,`,
		`"blkno":932,"key":"36.73.0.10.0.0","seq":0,"deletion":false,"type":"child"`)
}
