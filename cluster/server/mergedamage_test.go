// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/btree/btreetest"
	"scoutfs/btree/view"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// drain has a new mount finish the running merge. The mount reports its failures, as a real one
// does. drain returns their number.
func (w *writer) drain(s *server.Server) (failed int) {
	return w.drainAs(s, format.Rid(1<<32+w.r.Uint64N(1<<32)))
}

func (w *writer) drainAs(s *server.Server, rid format.Rid) (failed int) {
	t := w.v.t
	t.Helper()
	m := w.v.mount(s, rid, 0, nil)
	must(t, m.open(t.Context()))
	failed = w.work(s, m)
	must(t, m.l.Farewell(t.Context()))
	return failed
}

func (w *writer) work(s *server.Server, m *mount) (failed int) {
	t := w.v.t
	t.Helper()
	for turn := 0; mergeRuns(t, m, s); turn++ {
		req, err := m.l.GetLogMerge(t.Context())
		if turn == 100 {
			t.Fatalf("the merge does not finish: %v", err)
		}
		if err != nil {
			continue
		}
		comp, err := m.merge(&req, w.r, 0)
		if err != nil {
			comp.Flags = format.MergeCompleteError
			failed++
		}
		must(t, m.l.CommitLogMerge(t.Context(), &comp))
		if err := m.l.CommitLogMerge(t.Context(), &comp); !errors.Is(err, syscall.ENOENT) {
			t.Fatalf("repeated completion: %v", err)
		}
	}
	return failed
}

// startOn adds final log trees with random changes, and starts their merge.
func (w *writer) startOn(s *server.Server, rid format.Rid, trees, items int) {
	t := w.v.t
	t.Helper()
	for i := range format.Rid(trees) {
		must(t, s.AddLogTrees(t.Context(), []format.Rid{rid + i}, func(seq uint64) []btree.Item {
			list := w.items(seq, items)
			w.wrote(list)
			return list
		}, fillBloom))
	}
	must(t, s.StartMerge(t.Context()))
}

// finalTrees are the final log trees with items.
func (v *volume) finalTrees() (list []format.LogTrees) {
	v.t.Helper()
	must(v.t,
		btree.Walk(v.newCache(), &v.readSuper().LogsRoot, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
			if lt, _ := format.Load[format.LogTrees](it.Val); lt.FinalizeSeq != 0 && lt.ItemRoot.Height > 0 {
				list = append(list, lt)
			}
			return nil
		}))
	return list
}

// blocksOf lists the blocks of a tree, each parent before its children.
func (v *volume) blocksOf(root format.BtreeRoot) (list []format.Blkno) {
	v.t.Helper()
	must(v.t, btreetest.Blocks(v.newCache(), &root, func(ref format.BlockRef, _ int) error {
		list = append(list, ref.Blkno)
		return nil
	}))
	return list
}

// flip damages blocks, or undoes that.
func flip(d *simdisk.Disk, blocks []format.Blkno) {
	for _, b := range blocks {
		d.Corrupt(int64(b)<<format.LargeShift+30000, 4)
	}
}

// damagedWorld is a volume without a server. It has several leaves in fs_root, and a merge of two
// log trees of several leaves that has just begun.
func damagedWorld(t *testing.T) *writer {
	w := newWriter(newVolume(t, 1), 1, 400)
	s := w.v.start()
	w.startOn(s, 100, 1, 600)
	w.drain(s)
	w.startOn(s, 200, 2, 200)
	s.Stop()
	return w
}

// recovers shows that nothing was lost or came back: it merges all once the blocks are readable.
func (w *writer) recovers() {
	t := w.v.t
	t.Helper()
	w.v.check(23)
	s := w.v.start()
	w.drainAs(s, 1) // after a power cut, the server waits for that mount
	must(t, s.StartMerge(t.Context()))
	if failed := w.drain(s); failed > 0 || len(s.DamagedBlocks()) > 0 {
		t.Errorf("%d requests failed, damaged are %v", failed, s.DamagedBlocks())
	}
	s.Stop()
	w.merged()
}

func TestMergesContinueBesideDamage(t *testing.T) {
	// The first leaves have the totals.
	for name, c := range map[string]struct {
		main, log, other []int // indexes into blocksOf
		trees            int   // that remain
	}{
		"totals of fs_root":   {main: []int{1}, trees: 1},
		"leaves of fs_root":   {main: []int{3, 4}, trees: 1},
		"root of fs_root":     {main: []int{0}, trees: 1},
		"leaf of a log tree":  {log: []int{2}, trees: 2},
		"root of a log tree":  {log: []int{0}, trees: 2},
		"a leaf in each tree": {main: []int{1}, log: []int{1}, other: []int{1}, trees: 3},
	} {
		t.Run(name, func(t *testing.T) {
			w := damagedWorld(t)
			v, logs := w.v, w.v.finalTrees()
			var bad []format.Blkno
			for i, root := range []format.BtreeRoot{v.readSuper().FSRoot, logs[0].ItemRoot, logs[1].ItemRoot} {
				for _, at := range [][]int{c.main, c.log, c.other}[i] {
					bad = append(bad, v.blocksOf(root)[at])
				}
			}
			slices.Sort(bad)
			flip(v.meta, bad)
			s := v.start()
			m := v.workers(s, 1)[0]
			w.work(s, m)
			for round := range format.Rid(2) {
				w.startOn(s, 300+round, 1, 100)
				if failed := w.work(s, m); failed > 0 {
					t.Errorf("%d requests have met damage that was known", failed)
				}
				if n := len(v.finalTrees()); n != c.trees {
					t.Errorf("%d log trees remain, want %d", n, c.trees)
				}
			}
			var named []format.Blkno
			for _, b := range s.DamagedBlocks() {
				named = append(named, b.Blkno)
			}
			slices.Sort(named)
			if !slices.Equal(named, bad) {
				t.Errorf("the server names the blocks %v, want %v", named, bad)
			}
			must(t, m.commit(t.Context(), 1))
			must(t, m.open(t.Context()))
			if mergeRuns(t, m, s) {
				t.Error("the trees that were set aside have started a merge")
			}
			must(t, m.l.Farewell(t.Context()))
			s.Stop()
			flip(v.meta, bad)
			v.checkMerge(w.want)
			w.recovers()
		})
	}
}

// A leaf that deletions empty must not be joined with its damaged sibling.
func TestMergeEmptiesLeavesBesideDamage(t *testing.T) {
	w := damagedWorld(t)
	s := w.v.start()
	w.drain(s)
	s.Stop()
	leaves := w.v.blocksOf(w.v.readSuper().FSRoot)
	bad := leaves[2:3]
	flip(w.v.meta, bad)
	s = w.v.start()
	must(t, s.AddLogTrees(t.Context(), []format.Rid{300}, func(seq uint64) (list []btree.Item) {
		for n := range uint64(w.keys - 1) {
			list = append(list, btree.Item{Key: w.key(n), Seq: seq, Flags: format.ItemFlagDeletion})
		}
		w.wrote(list)
		return list
	}, fillBloom))
	must(t, s.StartMerge(t.Context()))
	w.drain(s)
	s.Stop()
	flip(w.v.meta, bad)
	if left := w.v.finalTrees(); len(left) != 1 || left[0].Rid != view.WaitingRid {
		t.Errorf("these log trees remain: %+v", left)
	}
	w.recovers()
}

// The server dies at each commit of a merge beside damage, in turn by a power cut and by a device
// that fails.
func TestMergeBesideDamageSurvivesFaults(t *testing.T) {
	w := damagedWorld(t)
	v := w.v
	bad := []format.Blkno{v.blocksOf(v.readSuper().FSRoot)[1], v.blocksOf(v.finalTrees()[0].ItemRoot)[1]}
	flip(v.meta, bad)
	s := v.start()
	m := v.workers(s, 1)[0]
	var cuts []*simdisk.Disk
	writes := 0
	v.meta.SetFault(func(op simdisk.FaultOp) error {
		if !op.Write || op.Off != block.SuperOff {
			return nil
		}
		if writes++; writes%7 == 0 {
			return syscall.EIO
		}
		cuts = append(cuts, v.meta.Crash(rand.New(rand.NewPCG(1, uint64(writes))), 50))
		return nil
	})
	for mergeRuns(t, m, s) {
		if req, err := m.l.GetLogMerge(t.Context()); err == nil {
			comp, err := m.merge(&req, w.r, 0)
			if err != nil {
				comp.Flags = format.MergeCompleteError
			}
			_ = m.l.CommitLogMerge(t.Context(), &comp) // after a failure the request is handed out again
		}
	}
	v.meta.SetFault(nil)
	must(t, m.l.Farewell(t.Context()))
	s.Stop()
	var last format.Super
	for _, cut := range append(cuts, v.meta) {
		after := *w
		after.v = v.on(cut)
		if sup := after.v.readSuper(); sup.LogsRoot != last.LogsRoot || sup.FSRoot != last.FSRoot {
			last = *sup
			flip(cut, bad)
			after.recovers()
		}
	}
}

func TestMergeContinuesBesideBadSector(t *testing.T) {
	w := damagedWorld(t)
	off := int64(w.v.blocksOf(w.v.readSuper().FSRoot)[2]) << format.LargeShift
	w.v.meta.SetFault(func(op simdisk.FaultOp) error {
		if !op.Write && op.Off == off {
			return syscall.EIO
		}
		return nil
	})
	s := w.v.start()
	w.drain(s)
	if list := s.DamagedBlocks(); len(list) != 1 || list[0].First == 0 || list[0].Last <= list[0].First {
		t.Errorf("damaged are %v", list)
	}
	w.v.meta.SetFault(nil)
	must(t, s.StartMerge(t.Context()))
	w.drain(s)
	if list := s.DamagedBlocks(); len(list) > 0 {
		t.Errorf("after the sector became readable, damaged are %v", list)
	}
	s.Stop()
	w.merged()
}
