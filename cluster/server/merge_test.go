// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/base/invariants"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

// mergeRuns says whether the last super has a merge.
func mergeRuns(t testing.TB, m *mount, s *server.Server) bool {
	key := format.KeyMergeStatus()
	for {
		_, err := btree.Lookup(m.c, &s.Super().LogMerge, &key, nil)
		if err == nil || errors.Is(err, btree.ErrNotFound) {
			return err == nil
		}
		if !errors.Is(err, syscall.ESTALE) {
			t.Logf("merge status: %v", err) // an injected fault
		}
	}
}

// mergeAll works for the running merge until it has ended.
func (m *mount) mergeAll(r *rand.Rand, s *server.Server, stop int) {
	t := m.t
	for mergeRuns(t, m, s) {
		req, err := m.l.GetLogMerge(t.Context())
		if errors.Is(err, syscall.ENOENT) {
			time.Sleep(time.Millisecond) // others work
			continue
		}
		if err != nil {
			t.Error(err)
			return
		}
		comp, err := m.merge(&req, r, stop)
		if err != nil {
			t.Error(err)
			return
		}
		if r.IntN(10) == 0 {
			comp.Flags = format.MergeCompleteError
		}
		if err := m.l.CommitLogMerge(t.Context(), &comp); err != nil {
			t.Error(err)
			return
		}
	}
}

// round lets new mounts write and leave, then starts a merge.
func (w *writer) round(s *server.Server, rid format.Rid, mounts, items int) {
	t := w.v.t
	t.Helper()
	list := make([]*mount, mounts)
	for i := range list {
		list[i] = w.v.mount(s, rid+format.Rid(i), 0, nil)
		must(t, list[i].open(t.Context()))
	}
	for _, n := range []int{items, items / 8} {
		for _, m := range list {
			w.transaction(m, n)
			must(t, m.open(t.Context()))
		}
	}
	for _, m := range list {
		must(t, m.l.Farewell(t.Context()))
	}
	must(t, s.StartMerge(t.Context()))
}

// workers are mounts that merge and write nothing.
func (v *volume) workers(s *server.Server, n int) (list []*mount) {
	v.t.Helper()
	for rid := range n {
		m := v.mount(s, format.Rid(1+rid), 0, nil)
		must(v.t, m.open(v.t.Context()))
		list = append(list, m)
	}
	return list
}

func newWriter(v *volume, seed uint64, keys int) *writer {
	v.t.Logf("seed %d", seed)
	return &writer{v: v, r: rand.New(rand.NewPCG(seed, 1)), keys: keys, size: format.MaxValue, want: v.forest()}
}

// unmerged counts log trees with items.
func (v *volume) unmerged(sup *format.Super) (n int) {
	v.t.Helper()
	var from format.Key
	must(v.t, btree.Walk(v.newCache(), &sup.LogsRoot, &from, &format.KeyMax, func(it *btree.Item) error {
		if lt, _ := format.Load[format.LogTrees](it.Val); lt.ItemRoot.Height > 0 {
			n++
		}
		return nil
	}))
	return n
}

// merged makes sure that all items are in fs_root and nowhere else.
func (w *writer) merged() *format.Super {
	t := w.v.t
	t.Helper()
	sup := w.v.checkMerge(w.want)
	if n := w.v.unmerged(sup); n > 0 {
		t.Errorf("%d log trees have items", n)
	}
	if sup.InodeCount != 1+w.count {
		t.Errorf("%d inodes, want %d", sup.InodeCount, 1+w.count)
	}
	return sup
}

// tall makes fs_root so tall that several mounts can merge at once.
func (w *writer) tall(s *server.Server) {
	t := w.v.t
	t.Helper()
	val := make([]byte, format.MaxValue)
	for n := 0; n < w.keys; {
		last := n + 12000
		must(t, s.PutFS(t.Context(), func() (*btree.Item, bool) {
			if n++; n%8 == 0 {
				n++ // a total
			}
			it := btree.Item{Key: w.key(uint64(n)), Seq: 1, Val: val}
			if n < last {
				w.wrote([]btree.Item{it})
			}
			return &it, n < last
		}))
	}
	if h := s.Super().FSRoot.Height; h != 3 {
		t.Fatalf("fs_root has height %d", h)
	}
}

// TestProperty48_EveryItemIsMerged merges what mounts wrote into a tree so tall that several mounts
// work on it at once. Now and then one stops early or fails.
func TestProperty48_EveryItemIsMerged(t *testing.T) {
	testenv.Slow(t)
	v := newVolumeOf(t, 1, 2*metaBlocks, dataBlocks)
	counts := new(server.Counters)
	s := v.start(func(o *server.Options) { o.Counters = counts })
	w := newWriter(v, 1, 54000)
	w.tall(s)
	workers := v.workers(s, 3)
	const rounds = 2
	for round := range rounds {
		w.round(s, format.Rid(100*(round+1)), 3, 1500)
		before := s.Metrics().Commits
		var wg sync.WaitGroup
		for i, m := range workers {
			wg.Go(func() { m.mergeAll(rand.New(rand.NewPCG(uint64(round), uint64(i))), s, 400) })
		}
		wg.Wait()
		t.Logf("round %d: %d commits", round, s.Metrics().Commits-before)
		w.merged()
	}
	if n := counts.Snapshot().LogMergeComplete; n != rounds {
		t.Errorf("%d merges have ended, want %d", n, rounds)
	}
	// The merged trees are free in the end.
	waitFor(t, func() bool { return s.Super().LogMerge.Height == 0 })
	for _, m := range workers {
		must(t, m.l.Farewell(t.Context()))
	}
	s.Stop()
	v.checkMerge(w.want)
}

// TestProperty53_CrashesDuringAMergeFreeNothingTwice cuts the power at writes of a merge. Whatever
// is left has all items, and the next server ends the merge.
func TestProperty53_CrashesDuringAMergeFreeNothingTwice(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start()
	w := newWriter(v, 2, 600)
	r := rand.New(rand.NewPCG(2, 2))
	workers := v.workers(s, 2)
	w.round(s, 100, 3, 200)
	var mu sync.Mutex
	var disks []*simdisk.Disk
	v.meta.OnWrite(func(op simdisk.FaultOp) {
		mu.Lock()
		defer mu.Unlock()
		disks = append(disks, v.meta.Crash(r, r.IntN(101)))
	})
	var wg sync.WaitGroup
	for i, m := range workers {
		wg.Go(func() { m.mergeAll(rand.New(rand.NewPCG(2, uint64(i+3))), s, 6) })
	}
	wg.Wait()
	waitFor(t, func() bool { return s.Super().LogMerge.Height == 0 })
	v.meta.OnWrite(nil)
	w.merged()
	s.Stop()
	t.Logf("%d crashes", len(disks))
	for i, disk := range disks {
		if invariants.Enabled && i%8 != 0 {
			continue // these builds check so much that it takes long
		}
		cv := v.on(disk)
		cv.checkMerge(w.want)
		if i%5 == 0 {
			cv.resumeMerge(w, r)
		}
	}
}

// resumeMerge lets a new server and a new mount end what a crash interrupted.
func (v *volume) resumeMerge(w *writer, r *rand.Rand) {
	t := v.t
	t.Helper()
	s := v.start(allDead)
	defer s.Stop()
	m := v.mount(s, 99, 0, nil)
	must(t, m.open(t.Context()))
	waitFor(t, func() bool { return s.Metrics().Mounts == 1 && len(s.Fences().List()) == 0 })
	m.mergeAll(r, s, 20)
	for v.unmerged(v.readSuper()) > 0 {
		must(t, m.commit(t.Context(), 1))
		must(t, m.open(t.Context()))
		m.mergeAll(r, s, 20)
	}
	waitFor(t, func() bool { return s.Super().LogMerge.Height == 0 })
	on := *w
	on.v = v
	on.merged()
}

// TestProperty51_ManyLogTreesAreMerged ends a merge of more trees than a hold has room for: they go
// all at once, or deleted items would come back for a moment.
func TestProperty51_ManyLogTreesAreMerged(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start()
	w := newWriter(v, 3, 400)
	worker := v.workers(s, 1)[0]
	const n = 900
	for i := format.Rid(0); i < n; i += 100 {
		rids := make([]format.Rid, 100)
		for j := range rids {
			rids[j] = 1000 + i + format.Rid(j)
		}
		must(t, s.AddLogTrees(t.Context(), rids, func(seq uint64) []btree.Item {
			list := w.items(seq, 8)
			w.wrote(list)
			return list
		}, fillBloom))
	}
	must(t, s.StartMerge(t.Context()))
	var least atomic.Int64
	least.Store(n)
	v.meta.OnWrite(func(simdisk.FaultOp) {
		inputs := int64(0)
		var from format.Key
		err := btree.Walk(v.newCache(), &s.Super().LogsRoot, &from, &format.KeyMax, func(it *btree.Item) error {
			if lt, _ := format.Load[format.LogTrees](it.Val); lt.Flags&format.LogTreesFinalized != 0 {
				inputs++
			}
			return nil
		})
		if err == nil && inputs > 0 {
			least.Store(min(least.Load(), inputs))
		}
	})
	worker.mergeAll(rand.New(rand.NewPCG(3, 3)), s, 0)
	v.meta.OnWrite(nil)
	if least.Load() != n {
		t.Errorf("a super has %d of %d merged log trees", least.Load(), n)
	}
	w.merged()
}

// TestProperty50_ResentAndWrongCompletionsChangeNothing sends completions that do not fit their
// request. They change nothing, and the right one is taken afterwards.
func TestProperty50_ResentAndWrongCompletionsChangeNothing(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start()
	w := newWriter(v, 4, 500)
	list := v.workers(s, 2)
	m, other := list[0], list[1]
	if _, err := m.l.GetLogMerge(t.Context()); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("without a merge: %v", err)
	}
	w.round(s, 100, 2, 300)
	r := rand.New(rand.NewPCG(4, 4))
	req, err := m.l.GetLogMerge(t.Context())
	must(t, err)
	if _, err := other.l.GetLogMerge(t.Context()); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("a second request for a low tree: %v", err)
	}
	comp, err := m.merge(&req, r, 0)
	must(t, err)
	before := v.readSuper()
	type change func(c *format.MergeComplete)
	for name, c := range map[string]struct {
		change change
		want   error
	}{
		"rid":   {func(c *format.MergeComplete) { c.Rid++ }, syscall.EINVAL},
		"seq":   {func(c *format.MergeComplete) { c.Seq++ }, syscall.ENOENT},
		"start": {func(c *format.MergeComplete) { c.Start = c.Start.Dec() }, syscall.EINVAL},
		"end":   {func(c *format.MergeComplete) { c.End = c.End.Dec() }, syscall.EINVAL},
		"flags": {func(c *format.MergeComplete) { c.Flags |= 4 }, syscall.EINVAL},
		"remain": {func(c *format.MergeComplete) { c.Flags, c.Remain = format.MergeCompleteRemain, c.Start.Dec() },
			syscall.EINVAL},
		"no lists": {func(c *format.MergeComplete) {
			c.MetaAvail, c.MetaFreed = format.AllocList{}, format.AllocList{}
		}, syscall.EINVAL},
		"more blocks": {func(c *format.MergeComplete) { c.MetaAvail.TotalNr += 1028 }, syscall.EINVAL},
		"list":        {func(c *format.MergeComplete) { c.MetaFreed.Ref.Seq++ }, syscall.EINVAL},
		"list count":  {func(c *format.MergeComplete) { c.MetaFreed.FirstNr-- }, syscall.EIO},
		"root":        {func(c *format.MergeComplete) { c.Root.Ref.Seq++ }, syscall.EINVAL},
		"height":      {func(c *format.MergeComplete) { c.Root.Height++ }, syscall.EIO},
		"other tree": {func(c *format.MergeComplete) {
			c.Root = format.BtreeRoot{Ref: c.MetaAvail.Ref, Height: 1}
		}, syscall.EIO},
	} {
		bad := comp
		c.change(&bad)
		if err := m.l.CommitLogMerge(t.Context(), &bad); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := other.l.CommitLogMerge(t.Context(), &comp); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("completion of another mount's request: %v", err)
	}
	if got := v.readSuper(); got.LogMerge != before.LogMerge || got.FSRoot != before.FSRoot {
		t.Error("a bad completion has changed something")
	}
	must(t, m.l.CommitLogMerge(t.Context(), &comp))
	if err := m.l.CommitLogMerge(t.Context(), &comp); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("resent completion: %v", err)
	}
	m.mergeAll(r, s, 0)
	w.merged()
}

// TestProperty50_OnlyTheLastAnswerCounts loses answers: the mount gets the same piece with the same
// blocks, and only the last answer counts.
func TestProperty50_OnlyTheLastAnswerCounts(t *testing.T) {
	v := newVolume(t, 1)
	s := v.start()
	w := newWriter(v, 5, 500)
	m := v.workers(s, 1)[0]
	w.round(s, 100, 2, 300)
	r := rand.New(rand.NewPCG(5, 5))
	lost, err := m.l.GetLogMerge(t.Context())
	must(t, err)
	late, err := m.merge(&lost, r, 0)
	must(t, err)
	v.checkMerge(w.want)
	req, err := m.l.GetLogMerge(t.Context())
	must(t, err)
	if req.Seq <= lost.Seq || req.Start != lost.Start || req.End != lost.End || req.Root != lost.Root ||
		req.MetaAvail != lost.MetaAvail {
		t.Errorf("lost %+v, got %+v", lost, req)
	}
	if err := m.l.CommitLogMerge(t.Context(), &late); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("completion of the lost answer: %v", err)
	}
	comp, err := m.merge(&req, r, 0)
	must(t, err)
	must(t, m.l.CommitLogMerge(t.Context(), &comp))
	v.checkMerge(w.want)
	m.mergeAll(r, s, 0)
	w.merged()
}

// TestCommitAfterMerge repeats a commit whose answer was lost, after its log tree was
// merged and is gone.
func TestCommitAfterMerge(t *testing.T) {
	v := newVolume(t, 1)
	var now mergeNow
	s := v.start(now.options(time.Second))
	m, other := v.mount(s, 7, 0, nil), v.mount(s, 8, 0, nil)
	must(t, m.open(t.Context()))
	must(t, m.write(3, 0))
	must(t, m.commit(t.Context(), 1))
	sent := m.lt
	now.Store(true)
	must(t, other.open(t.Context()))
	if _, running := v.mergeStatus(); !running {
		t.Fatal("no merge was started")
	}
	other.mergeAll(rand.New(rand.NewPCG(1, 1)), s, 0)
	waitFor(t, func() bool { return s.Super().LogMerge.Height == 0 }) // its blocks are free
	if _, trees := v.audit(); slices.ContainsFunc(trees, func(lt format.LogTrees) bool {
		return lt.Rid == sent.Rid && lt.Nr == sent.Nr
	}) {
		t.Fatalf("log tree %d of %v is still there", sent.Nr, sent.Rid)
	}
	must(t, m.l.CommitLogTrees(t.Context(), &sent))
	sent.GetTransSeq += 1000
	if err := m.l.CommitLogTrees(t.Context(), &sent); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("commit of a transaction that there never was: %v", err)
	}
}
