// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block_test

import (
	"errors"
	"syscall"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

func TestErrorEvents(t *testing.T) {
	d := simdisk.New(diskSize, simdisk.Options{})
	ref := written(t, d, 1)[0]
	c := newCache(d, 10)
	for i, magic := range []format.Magic{format.MagicBtree, format.MagicBloom, format.MagicAllocList} {
		for range i + 1 {
			_, err := c.Read(format.BlockRef{Blkno: ref.Blkno, Seq: ref.Seq + 1}, &block.Kind{Magic: magic})
			if !errors.Is(err, syscall.ESTALE) {
				t.Fatal(err)
			}
		}
	}
	d.SetFault(func(simdisk.FaultOp) error { return syscall.EIO })
	if _, err := c.Read(ref, testKind); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	w := c.NewWriter()
	put(w, 20, 1)
	put(w, 30, 1)
	if err := w.Write(); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	w.Discard()
	testenv.WantCounts(t, c.Events().Values(), map[string]uint64{
		"BtreeStaleRead": 1, "ForestBloomStale": 2, "AllocStaleListBlock": 3,
		"BlockCacheEndIOError": 3, "BlockCacheForget": 2, "BlockCacheFree": 9,
	})
}

// The clock passes a block that was used again and one that is pinned, and evicts the third.
func TestEvictionEvents(t *testing.T) {
	d := simdisk.New(diskSize, simdisk.Options{})
	refs := written(t, d, 4)
	c := newCache(d, 3)
	for range 3 {
		checkBody(t, c, refs[0], 0)
	}
	defer mustRead(t, c, refs[1]).Release()
	checkBody(t, c, refs[2], 2)
	checkBody(t, c, refs[3], 3)
	testenv.WantCounts(t, c.Events().Values(), map[string]uint64{
		"BlockCacheAccessUpdate": 1, "BlockCacheIsolateRotate": 1, "BlockCacheIsolateSkip": 1, "BlockCacheFree": 1,
	})
}
