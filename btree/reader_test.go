// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/btreetest"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

const readerKeys = 1000

// spacedTree commits a tree with every step-th key, empties the cache, and returns the leaves.
func (e *env) spacedTree(step int) (leaves []format.BlockRef) {
	e.root = format.BtreeRoot{}
	for k := step; k <= readerKeys; k += step {
		e.must(e.tx.Insert(&e.root, key(k), value(k, 800)))
	}
	e.commit()
	e.must(btreetest.Blocks(e.cache, &e.root, func(ref format.BlockRef, level int) error {
		if level == 0 {
			leaves = append(leaves, ref)
		}
		return nil
	}))
	e.reopen()
	return leaves
}

// alter changes a block on the disk, and gives it a valid checksum.
func (e *env) alter(ref format.BlockRef, change func([]byte)) {
	buf := block.AlignedBuf(format.LargeSize)
	defer block.FreeBuf(buf)
	e.must(block.ReadAt(e.disk, buf, int64(ref.Blkno)*format.LargeSize))
	change(buf)
	format.Overlay[format.BlockHeader](buf).CRC = format.Checksum(buf)
	e.must(writeBlock(e.disk, buf, ref.Blkno))
}

// scanLeaves reads the first leaves of the tree in order.
func (e *env) scanLeaves(r *btree.Reader, leaves int) error {
	for k := *key(1); leaves > 0; leaves-- {
		_, end, err := r.Read([]format.BtreeRoot{e.root}, &k, true, func(*btree.Item, bool) {})
		if err != nil {
			return err
		}
		k = end.Inc()
	}
	return nil
}

// TestReaderRanges: whatever range a read chooses, it gives just the items that Walk finds there.
func TestReaderRanges(t *testing.T) {
	e, rng := newEnv(t), rand.New(rand.NewPCG(testenv.Seed(t), 1))
	roots := []format.BtreeRoot{{}}
	for _, step := range []int{2, 40, 7} {
		e.spacedTree(step)
		roots = append(roots, e.root)
	}
	for _, budget := range []int64{1, 9, 100} {
		c := block.NewCache(e.disk, block.CacheOptions{Fsid: testFsid, Budget: budget * format.LargeSize})
		r := btree.NewReader(c)
		for range 100 {
			k := key(rng.IntN(readerKeys + 20))
			var got, want []uint64 // 0 comes before the items of each tree
			start, end, err := r.Read(roots, k, rng.IntN(2) == 0, func(it *btree.Item, first bool) {
				if first {
					got = append(got, 0)
				}
				got = append(got, it.Key.First)
			})
			e.must(err)
			for i := range roots {
				mark := []uint64{0}
				e.must(btree.Walk(e.cache, &roots[i], &start, &end, func(it *btree.Item) error {
					want, mark = append(append(want, mark...), it.Key.First), nil
					return nil
				}))
			}
			if k.Less(&start) || end.Less(k) || !slices.Equal(got, want) {
				t.Fatalf("%v: from %v to %v: %v, want %v", k, start, end, got, want)
			}
		}
		if m := c.Metrics(); m.Bytes > m.Budget {
			t.Errorf("blocks are still pinned: %+v", m)
		}
	}
}

// TestReaderLookups: two trees cost no more waits than one. Only a third use takes a whole leaf.
func TestReaderLookups(t *testing.T) {
	e := newEnv(t)
	e.spacedTree(1)
	dense := e.root
	e.spacedTree(9)
	r, before := btree.NewReader(e.cache), e.disk.Counters()
	for _, want := range []int{17, 17, 40} {
		items := 0
		_, _, err := r.Read([]format.BtreeRoot{dense, e.root}, key(1), false, func(*btree.Item, bool) { items++ })
		if err != nil || items != want {
			t.Errorf("%d items, want %d: %v", items, want, err)
		}
	}
	if c := e.disk.Counters(); c.Batches-before.Batches != 2 || c.Reads-before.Reads != 4 {
		t.Errorf("from %+v to %+v, want 4 reads in 2 batches", before, c)
	}
}

// TestDamageAhead: a bad leaf is an error only for a read that needs it.
func TestDamageAhead(t *testing.T) {
	for name, damage := range map[string]func(*env, format.BlockRef){
		"checksum": func(e *env, ref format.BlockRef) { e.disk.Corrupt(int64(ref.Blkno)*format.LargeSize+100, 8) },
		"reused": func(e *env, ref format.BlockRef) {
			e.alter(ref, func(b []byte) { format.Overlay[format.BlockHeader](b).Seq++ })
		},
		"structure": func(e *env, ref format.BlockRef) {
			e.alter(ref, func(b []byte) { format.Overlay[format.BtreeBlock](b).ItemRoot++ })
		},
		"sector": func(e *env, ref format.BlockRef) {
			e.disk.SetFault(func(op simdisk.FaultOp) error {
				if op.Off == int64(ref.Blkno)*format.LargeSize {
					return syscall.EIO
				}
				return nil
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t)
			damage(e, e.spacedTree(3)[4])
			r, before := btree.NewReader(e.cache), e.disk.Counters().Batches
			alarms := func() uint64 {
				m := e.cache.Metrics()
				return m.Stale + m.Corrupt + e.cache.Events().BlockCacheEndIOError.Load()
			}
			e.must(e.scanLeaves(r, 4))
			waits, ahead := e.disk.Counters().Batches-before, e.cache.Events().BlockCacheReadAhead.Load()
			if alarms() != 0 || waits != 3 || ahead != 4 {
				t.Errorf("%d errors were counted, in %d waits with %d leaves ahead", alarms(), waits, ahead)
			}
			if err := e.scanLeaves(r, 5); err == nil || alarms() != 1 {
				t.Errorf("a read of the leaf has counted %d errors: %v", alarms(), err)
			}
		})
	}
}

// TestWaitForFailedReadAhead: a reader that joins a failing read ahead gets a read of its own.
func TestWaitForFailedReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEnv(t)
		leaf, joined := e.spacedTree(3)[4], make(chan error)
		e.disk.SetFault(func(op simdisk.FaultOp) error {
			if op.Off != int64(leaf.Blkno)*format.LargeSize {
				return nil
			}
			e.disk.SetFault(nil)
			go func() {
				_, err := e.cache.Read(leaf, btree.Kind)
				joined <- err
			}()
			synctest.Wait()
			return syscall.EIO
		})
		e.must(e.scanLeaves(btree.NewReader(e.cache), 2))
		e.must(<-joined)
	})
}

// TestDamagedHashTable: a Reader does not need the table. All others find the damage, also in a
// leaf that a Reader has brought into the cache.
func TestDamagedHashTable(t *testing.T) {
	e := newEnv(t)
	e.alter(e.spacedTree(9)[0], func(b []byte) { clear(b[format.BtreeHashOff:]) })
	for name, use := range map[string]func(*format.BtreeRoot) error{
		"Lookup": func(root *format.BtreeRoot) error {
			_, err := btree.Lookup(e.cache, root, key(9), nil)
			return err
		},
		"ReadLeaf": func(root *format.BtreeRoot) error {
			_, _, err := btree.ReadLeaf(e.cache, root, key(9), func(*btree.Item) {})
			return err
		},
		"Walk": func(root *format.BtreeRoot) error {
			return btree.Walk(e.cache, root, key(9), key(9), func(*btree.Item) error { return nil })
		},
		"Insert": func(root *format.BtreeRoot) error { return e.tx.Insert(root, key(9), nil) },
	} {
		e.must(e.scanLeaves(btree.NewReader(e.cache), 1))
		root := e.root
		if err := use(&root); !errors.As(err, new(*format.CorruptError)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
