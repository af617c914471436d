// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package store_test

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"scoutfs/alloc"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/mkfs"
	"scoutfs/tests/rig/simdisk"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// volume is a new volume on simulated disks.
type volume struct {
	t          *testing.T
	meta, data *simdisk.Disk
	fsid       uint64
}

func newVolume(t *testing.T, metaBlocks int64) *volume {
	t.Helper()
	v := &volume{
		t:    t,
		meta: simdisk.New(metaBlocks<<format.LargeShift, simdisk.Options{Name: "meta"}),
		data: simdisk.New(1<<32, simdisk.Options{Name: "data"}),
	}
	sup, err := mkfs.Format(v.meta, v.data, mkfs.Options{
		Slots: map[int]netip.AddrPort{0: netip.MustParseAddrPort("127.0.0.1:7000")}, AllowSmall: true,
	})
	must(t, err)
	v.fsid = sup.Hdr.Fsid
	return v
}

// load opens a store whose commits do not run.
func (v *volume) load(o store.Options) *store.Store {
	v.t.Helper()
	o.Meta, o.Fsid, o.Counters = v.meta, v.fsid, new(store.Counters)
	o.Cache = block.NewCache(v.meta, block.CacheOptions{Fsid: v.fsid, Budget: 32 << 20})
	s := store.New(o)
	must(v.t, s.Load())
	return s
}

// start opens a store with running commits. stop may be called more than once.
func (v *volume) start(o store.Options) (s *store.Store, stop func()) {
	v.t.Helper()
	s = v.load(o)
	var wg sync.WaitGroup
	wg.Go(s.Run)
	stop = sync.OnceFunc(func() {
		s.Shut()
		wg.Wait()
		s.Close()
	})
	v.t.Cleanup(stop)
	return s, stop
}

// check makes sure that each block has one owner and that all trees are sound.
func (v *volume) check(meta *simdisk.Disk) {
	v.t.Helper()
	r, err := check.Run(v.t.Context(), meta, v.data, check.Options{})
	must(v.t, err)
	for _, f := range r.Findings {
		if f.Rule <= 24 && f.Rule != 2 && f.Rule != 23 && f.Severity != check.Oddity {
			v.t.Error(f)
		}
	}
}

// put adds or replaces the item of one rid in a tree of the store.
func put(s *store.Store, rid uint64) func(h *store.Hold) error {
	return func(h *store.Hold) error {
		key := format.KeyMountedClient(format.Rid(rid))
		return h.Force(&s.Super().MountedClients, &key, format.Bytes(new(format.MountedClient)))
	}
}

// stored are the rids of the items on a disk.
func (v *volume) stored(meta *simdisk.Disk) map[uint64]bool {
	v.t.Helper()
	sup, err := block.ReadSuper(meta)
	must(v.t, err)
	c := block.NewCache(meta, block.CacheOptions{Fsid: v.fsid, Budget: 32 << 20})
	rids := make(map[uint64]bool)
	must(v.t, btree.Walk(c, &sup.MountedClients, &format.Key{}, &format.KeyMax, func(it *btree.Item) error {
		rids[it.Key.First] = true
		return nil
	}))
	return rids
}

// TestPowerCut cuts the power at each write while several changes are made at a time. All that
// Update returned without an error is there, and each block has one owner.
func TestPowerCut(t *testing.T) {
	v := newVolume(t, 20000)
	s, stop := v.start(store.Options{})
	type crash struct {
		disk *simdisk.Disk
		done uint64
	}
	const writers, changes = 4, 12
	var (
		mu      sync.Mutex
		crashes []crash
		done    [writers]atomic.Uint64 // changes that are durable
		r       = rand.New(rand.NewPCG(1, 2))
	)
	total := func() (n uint64) {
		for i := range done {
			n |= done[i].Load() << (8 * i)
		}
		return n
	}
	v.meta.OnWrite(func(simdisk.FaultOp) {
		mu.Lock()
		defer mu.Unlock()
		n := total() // before the copy: more may be durable by then
		crashes = append(crashes, crash{v.meta.Crash(r, r.IntN(101)), n})
	})
	var wg sync.WaitGroup
	for w := range uint64(writers) {
		wg.Go(func() {
			for i := range uint64(changes) {
				if err := s.Update(t.Context(), put(s, w<<32|i+1)); err != nil {
					t.Error(err)
					return
				}
				done[w].Store(i + 1)
			}
		})
	}
	wg.Wait()
	stop()
	v.meta.OnWrite(nil)
	crashes = append(crashes, crash{v.meta.Crash(r, 0), total()})
	for i, c := range crashes {
		have := v.stored(c.disk)
		for w := range uint64(writers) {
			for n := range c.done >> (8 * w) & 0xff {
				if !have[w<<32|n+1] {
					t.Fatalf("crash %d: change %d of writer %d is lost", i, n+1, w)
				}
			}
		}
		if i%5 == 0 || i == len(crashes)-1 {
			v.check(c.disk)
		}
	}
	if len(crashes) < 2*changes {
		t.Errorf("only %d crashes", len(crashes))
	}
}

// TestFailedChange lets a change fail: it does not wait, and what it changed goes out with
// the next commit.
func TestFailedChange(t *testing.T) {
	v := newVolume(t, 20000)
	s, _ := v.start(store.Options{})
	fault := errors.New("fault")
	err := s.Update(t.Context(), func(h *store.Hold) error { return errors.Join(put(s, 1)(h), fault) })
	if !errors.Is(err, fault) {
		t.Errorf("change that fails: %v", err)
	}
	if len(v.stored(v.meta)) != 0 {
		t.Error("a change that failed made a commit")
	}
	must(t, s.Update(t.Context(), put(s, 2)))
	if have := v.stored(v.meta); !have[1] || !have[2] {
		t.Errorf("items after the next commit: %v", have)
	}
}

// TestFailedCommit lets the device fail: all changes of the commit fail, and go out with the next.
func TestFailedCommit(t *testing.T) {
	v := newVolume(t, 20000)
	var errs []error
	s, stop := v.start(store.Options{OnCommit: func(err error) { errs = append(errs, err) }})
	v.meta.SetFault(func(op simdisk.FaultOp) error {
		if op.Flush {
			return simdisk.ErrInjected
		}
		return nil
	})
	if err := s.Update(t.Context(), put(s, 1)); !errors.Is(err, syscall.EIO) {
		t.Errorf("commit that fails: %v", err)
	}
	v.meta.SetFault(nil)
	must(t, s.Update(t.Context(), put(s, 2)))
	stop()
	if have := v.stored(v.meta.Crash(rand.New(rand.NewPCG(1, 1)), 0)); !have[1] || !have[2] {
		t.Errorf("items after the next commit: %v", have)
	}
	if len(errs) != 2 || errs[0] == nil || errs[1] != nil {
		t.Errorf("commits ended with %v", errs)
	}
	v.check(v.meta)
}

// TestBrokenTrees lets a change leave the trees inconsistent: nothing of it is ever written.
func TestBrokenTrees(t *testing.T) {
	v := newVolume(t, 20000)
	var broken error
	s, stop := v.start(store.Options{OnBroken: func(err error) { broken = err }})
	must(t, s.Update(t.Context(), put(s, 1)))
	cause := errors.New("half a change")
	err := s.Update(t.Context(), func(h *store.Hold) error {
		return &alloc.BrokenError{Cause: errors.Join(put(s, 2)(h), cause)}
	})
	if !errors.Is(err, cause) || !errors.Is(broken, cause) {
		t.Errorf("change that breaks the trees: %v, hook %v", err, broken)
	}
	if err := s.Update(t.Context(), put(s, 3)); !errors.Is(err, cause) {
		t.Errorf("change after that: %v", err)
	}
	stop()
	if have := v.stored(v.meta); len(have) != 1 {
		t.Errorf("items on disk: %v", have)
	}
}

// TestCheck refuses to write when Check fails, before the blocks and before the super block.
func TestCheck(t *testing.T) {
	for _, good := range []int{0, 1} {
		v := newVolume(t, 20000)
		replaced := errors.New("another leader")
		s, stop := v.start(store.Options{Check: func() error {
			if good--; good < 0 {
				return replaced
			}
			return nil
		}})
		for range 2 {
			if err := s.Update(t.Context(), put(s, 1)); !errors.Is(err, replaced) {
				t.Errorf("commit of a server that was replaced: %v", err)
			}
		}
		stop()
		if len(v.stored(v.meta)) != 0 {
			t.Error("the super block was written")
		}
	}
}

// TestShut fails changes after Shut and drops what no commit wrote.
func TestShut(t *testing.T) {
	v := newVolume(t, 20000)
	s, stop := v.start(store.Options{})
	must(t, s.Update(t.Context(), put(s, 1)))
	_ = s.Update(t.Context(), func(h *store.Hold) error { return errors.Join(put(s, 2)(h), syscall.EINVAL) })
	stop()
	if err := s.Update(t.Context(), put(s, 3)); !errors.Is(err, syscall.ESHUTDOWN) {
		t.Errorf("change after Shut: %v", err)
	}
	if have := v.stored(v.meta); len(have) != 1 {
		t.Errorf("items on disk: %v", have)
	}
}

// TestBudget looks at how many blocks a change may use.
func TestBudget(t *testing.T) {
	v := newVolume(t, 20000)
	s, _ := v.start(store.Options{})
	must(t, s.Update(t.Context(), put(s, 1))) // fills the lists
	must(t, s.Update(t.Context(), func(h *store.Hold) error {
		if n := h.Least(); n != store.HoldBudget {
			t.Errorf("a new hold has room for %d blocks", n)
		}
		if !h.Claim(100) || h.Least() != store.HoldBudget+100 {
			t.Errorf("100 more blocks: %d", h.Least())
		}
		if h.Claim(format.AllocListNr) {
			t.Error("a claim for more than a commit has succeeded")
		}
		h.Limit(7)
		if n := h.Least(); n != 7 {
			t.Errorf("%d of 7 blocks are left", n)
		}
		return nil
	}))
}

// TestListsComeBack fills and empties a list until each block of a small volume was in it.
func TestListsComeBack(t *testing.T) {
	v := newVolume(t, 6000)
	s, stop := v.start(store.Options{})
	var list format.AllocList
	for range 100 {
		err := s.UpdateUntil(t.Context(), func(h *store.Hold) (done bool, err error) {
			if done, err = h.FillMeta(&list, 1000); err == nil && done {
				done, err = h.TakeMeta(&list)
			}
			return done, err
		})
		must(t, err)
	}
	if list.TotalNr != 0 {
		t.Errorf("%d blocks are left in the list", list.TotalNr)
	}
	stop()
	v.check(v.meta)
}

// TestCommitAlone changes a volume that no server serves.
func TestCommitAlone(t *testing.T) {
	v := newVolume(t, 20000)
	s := v.load(store.Options{})
	seq := s.NextSeq()
	for i := range uint64(5) {
		must(t, s.Commit(put(s, i+1)))
	}
	if err := s.Commit(func(*store.Hold) error { return syscall.EINVAL }); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("change that fails: %v", err)
	}
	s.Close()
	if n := len(v.stored(v.meta)); n != 5 {
		t.Errorf("%d items, want 5", n)
	}
	v.check(v.meta)
	if next := v.load(store.Options{}); next.Seq() < seq {
		t.Errorf("sequence number %d after %d", next.Seq(), seq)
	}
}

// TestLoadRefusesAnotherVolume reads a device that has another volume.
func TestLoadRefusesAnotherVolume(t *testing.T) {
	v := newVolume(t, 20000)
	s := store.New(store.Options{
		Meta: v.meta, Fsid: v.fsid + 1, Counters: new(store.Counters),
		Cache: block.NewCache(v.meta, block.CacheOptions{Fsid: v.fsid}),
	})
	if s.Load() == nil {
		t.Error("loaded")
	}
}

// A commit that has reached only its spare is dropped, but not silently.
func TestUnfinishedCommitIsReported(t *testing.T) {
	v := newVolume(t, 30000)
	old := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(old)
	s, stop := v.start(store.Options{OnUnfinished: func() { t.Error("a new volume is reported") }})
	must(t, s.Update(t.Context(), put(s, 1)))
	must(t, block.ReadAt(v.meta, old, block.SuperOff))
	must(t, s.Update(t.Context(), put(s, 2)))
	stop()
	must(t, block.WriteAt(v.meta, old, block.SuperOff))
	reports := 0
	v.load(store.Options{OnUnfinished: func() { reports++ }}).Close()
	if reports != 1 {
		t.Errorf("%d reports", reports)
	}
	v.check(v.meta)
}
