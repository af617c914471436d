// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"testing"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
	"scoutfs/volume"
)

// merge makes the items of all log trees, which must be final, those of fs_root, as a log merge
// does, but at once and while no server runs.
func (w *world) merge() {
	w.t.Helper()
	w.srv.Stop()
	s := readSuper(w.t, w.meta)
	cache := block.NewCache(w.meta, block.CacheOptions{Fsid: s.Hdr.Fsid, Budget: testCache, Log: w.log})
	active := 0
	if s.ServerMetaAvail[1].TotalNr > s.ServerMetaAvail[0].TotalNr {
		active = 1
	}
	writer := cache.NewWriter()
	pair := alloc.NewPair(cache, writer, s.ServerMetaAvail[active], s.ServerMetaFreed[active])
	tx := &btree.Tx{Cache: cache, Writer: writer, Alloc: pair}
	trees := logTrees(w.t, cache, s)
	items := newest(w.t, cache, trees)
	next := func() (it *btree.Item, ok bool) {
		if len(items) == 0 {
			return nil, false
		}
		it, items = &items[0], items[1:]
		return it, true
	}
	_, done, err := tx.MergeItems(&s.FSRoot, btree.MergeOptions{}, next)
	ok(w.t, err)
	for _, lt := range trees {
		key, at := format.KeyLogTrees(lt.Rid, lt.Nr), format.Key{}
		freed, err := tx.FreeTree(&lt.ItemRoot, &at, 1<<20)
		ok(w.t, err)
		done = done && freed
		if !lt.BloomRef.IsNull() {
			ok(w.t, pair.FreeBlock(lt.BloomRef.Blkno))
		}
		ok(w.t, tx.Delete(&s.LogsRoot, &key))
		s.InodeCount += lt.InodeCountDelta
	}
	if !done {
		w.t.Fatal("the merge came to no end")
	}
	ok(w.t, writer.WriteFlush())
	s.ServerMetaAvail[active], s.ServerMetaFreed[active] = pair.Avail(), pair.Freed()
	pair.Close()
	s.Hdr.Seq++
	ok(w.t, block.WriteSuper(w.meta, s))
	w.start()
}

func logTrees(t testing.TB, c *block.Cache, s *format.Super) (trees []format.LogTrees) {
	t.Helper()
	to := format.KeyLogTrees(^format.Rid(0), ^uint64(0))
	ok(t, btree.Walk(c, &s.LogsRoot, &format.Key{}, &to, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		if lt.Flags&format.LogTreesFinalized == 0 {
			t.Fatalf("log tree %d of %x is not final", lt.Nr, lt.Rid)
		}
		trees = append(trees, lt)
		return nil
	}))
	return trees
}

// newest returns the items of log trees in order, of each key the newest one.
func newest(t testing.TB, c *block.Cache, trees []format.LogTrees) (items []btree.Item) {
	t.Helper()
	for i := range trees {
		ok(t, btree.Walk(c, &trees[i].ItemRoot, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
			if it.Key.Zone == format.ZoneTotl {
				t.Fatal("this merge cannot add totals")
			}
			own := *it
			own.Val = bytes.Clone(it.Val)
			items = append(items, own)
			return nil
		}))
	}
	slices.SortFunc(items, func(a, b btree.Item) int {
		return cmp.Or(a.Key.Compare(&b.Key), cmp.Compare(b.Seq, a.Seq))
	})
	return slices.CompactFunc(items, func(a, b btree.Item) bool { return a.Key == b.Key })
}

// TestProperty54_EachOrphanIsDeletedOnce leaves more orphans behind than a scan has in memory, in
// groups that are full of them and in groups with one, merges them, and has two mounts delete them
// at the same time.
func TestProperty54_EachOrphanIsDeletedOnce(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	many := fewer(9000)
	for i := range many {
		a := must[volume.Attr](t)(m.v().Tmpfile(root, rootIno, 0o600))
		if i%100 == 0 {
			m.write(t, a.Ino, 0, pattern(5000, 1))
		}
	}
	m.tun.InoAllocPerLock.Store(1)
	for range 500 {
		must[volume.Attr](t)(m.v().Tmpfile(root, rootIno, 0o600))
	}
	ok(t, m.v().Fsync(root, rootIno))
	m.kill()
	w.merge()
	w.check()

	mounts := []*mount{w.mount(mountOptions{}), w.mount(mountOptions{})}
	var wg sync.WaitGroup
	for _, m := range mounts {
		wg.Go(func() {
			if err := m.v().ScanOrphans(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	// Each mount may have left inodes to the other one, so that some are not deleted yet. When all
	// is committed the items are still in fs_root, but deleted in log trees.
	testenv.Await(t, "a scan that finds nothing", func() bool {
		for _, m := range mounts {
			ok(t, m.v().Fsync(root, rootIno))
		}
		ok(t, mounts[0].v().ScanOrphans(context.Background()))
		return mounts[0].v().Metrics().OrphanScanEmpty > 0
	})
	var deleted int64
	for i, m := range mounts {
		got := m.v().Metrics()
		t.Logf("mount %d: %d deleted, %d tried, %d left to others", i, got.InodeDeleted, got.OrphanScanAttempts,
			got.OrphanScanOmapSet)
		deleted += got.InodeDeleted
	}
	if deleted != int64(many+500) {
		t.Errorf("%d inodes were deleted", deleted)
	}
	for _, m := range mounts {
		m.close()
	}
	w.merge()
	w.check()
}
