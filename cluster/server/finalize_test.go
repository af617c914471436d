// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/base/invariants"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

// mergeStatus is the status of the log merge that runs, if one does.
func (v *volume) mergeStatus() (st format.MergeStatus, running bool) {
	v.t.Helper()
	s := v.readSuper()
	c := block.NewCache(v.meta, block.CacheOptions{Fsid: s.Hdr.Fsid, Budget: 8 << 20})
	key := format.KeyMergeStatus()
	it, err := btree.Lookup(c, &s.LogMerge, &key, nil)
	if errors.Is(err, btree.ErrNotFound) {
		return st, false
	}
	must(v.t, err)
	st, running = format.Load[format.MergeStatus](it.Val)
	return st, running
}

// mergeNow is the trigger that starts a merge.
type mergeNow struct{ atomic.Bool }

func (m *mergeNow) options(wait time.Duration) func(*server.Options) {
	return func(o *server.Options) {
		o.ForceMerge = func() bool { return m.Swap(false) }
		o.MergeWait = func() time.Duration { return wait }
	}
}

// fat writes items until the mount's log tree has a height, in random order so
// that blocks are half full.
func (m *mount) fat(height uint8) {
	m.t.Helper()
	r := rand.New(rand.NewPCG(uint64(height), 0))
	val := make([]byte, format.MaxValue)
	for m.lt.ItemRoot.Height < height {
		var items []btree.Item
		for range 20 {
			items = append(items, btree.Item{
				Key: format.KeyXattr(format.Ino(r.Uint64()), 0, 1, 0), Seq: m.lt.GetTransSeq, Val: val,
			})
		}
		must(m.t, m.put(items...))
	}
}

// TestMergeReasons opens a mount's second transaction after the first has
// written a log tree of some height.
func TestMergeReasons(t *testing.T) {
	const plenty = 2 * metaBlocks
	for name, c := range map[string]struct {
		meta   int64
		height uint8
		want   bool
	}{
		"nothing":       {plenty, 0, false},
		"small":         {plenty, 2, false},
		"great":         {plenty, 3, true},
		"low and tiny":  {metaBlocks, 1, false},
		"low and small": {metaBlocks, 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVolumeOf(t, 1, c.meta, dataBlocks)
			counts := new(server.Counters)
			s := v.start(func(o *server.Options) { o.Counters = counts })
			m := v.mount(s, 7, 0, nil)
			must(t, m.open(t.Context()))
			m.fat(c.height)
			must(t, m.commit(t.Context(), 1))
			commits := s.Metrics().Commits
			must(t, m.open(t.Context()))
			if n := s.Metrics().Commits - commits; n != 1 {
				t.Errorf("%d commits", n)
			}
			_, trees := v.audit()
			st, running := v.mergeStatus()
			if running != c.want {
				t.Fatalf("merge status %+v, log trees %+v", st, trees)
			}
			if got := counts.Snapshot(); got.LogMergeStart != uint64(len(trees)-1) ||
				got.LogMergeNoFinalized != 3-uint64(len(trees)) {
				t.Errorf("counters %+v", got)
			}
			if !running {
				return
			}
			if len(trees) != 2 || trees[0].ItemRoot.Height != c.height || trees[0].FinalizeSeq >= st.Seq ||
				m.lt.Nr != 2 || m.lt.GetTransSeq <= st.Seq || m.lt.ItemRoot != (format.BtreeRoot{}) ||
				!m.lt.BloomRef.IsNull() ||
				m.lt.InodeCountDelta != 0 || m.lt.MaxItemSeq != 0 || m.lt.MetaAvail.TotalNr < format.AllocListNr/2 {
				t.Errorf("merge status %+v, log trees %+v", st, trees)
			}
		})
	}
}

// worker is a mount that always has a transaction open and commits it when it
// is asked to.
type worker struct {
	*mount
	asked chan struct{}
}

// worker starts a mount that works until ctx is done.
func (v *volume) worker(ctx context.Context, wg *sync.WaitGroup, s *server.Server, rid format.Rid) *worker {
	v.t.Helper()
	w := &worker{asked: make(chan struct{}, 1)}
	w.mount = v.mount(s, rid, 0, map[format.NetCmd]rpc.Handler{
		format.CmdSyncLogTrees: func(_ uint64, _ []byte, reply func([]byte, error)) {
			select {
			case w.asked <- struct{}{}:
			default:
			}
			reply(nil, nil)
		},
	})
	must(v.t, w.open(ctx))
	wg.Go(func() {
		r := rand.New(rand.NewPCG(uint64(rid), 1))
		for ctx.Err() == nil {
			err := errors.Join(w.write(r.IntN(9), r.IntN(300)), w.remove(r.IntN(6)))
			select {
			case <-w.asked:
			case <-ctx.Done():
			}
			// The last transaction is committed too, but no other is opened.
			if err = errors.Join(err, w.commit(v.t.Context(), 1)); err == nil && ctx.Err() == nil {
				err = w.open(v.t.Context())
			}
			if err != nil {
				v.t.Error(err)
				return
			}
		}
	})
	return w
}

// TestProperty44_WhatIsNotMergedIsNewer starts a merge while several mounts have transactions open.
func TestProperty44_WhatIsNotMergedIsNewer(t *testing.T) {
	v := newVolumeOf(t, 1, 8*metaBlocks, 8*dataBlocks)
	var now mergeNow
	counts := new(server.Counters)
	s := v.start(now.options(time.Hour), func(o *server.Options) { o.Counters = counts })
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for rid := range format.Rid(5) {
		v.worker(ctx, &wg, s, 20+rid)
	}
	m := v.mount(s, 7, 0, nil)
	must(t, m.open(t.Context()))
	must(t, m.write(5, 5))
	must(t, m.commit(t.Context(), 1))
	now.Store(true)
	must(t, m.open(t.Context()))
	cancel()
	wg.Wait()
	st, running := v.mergeStatus()
	_, trees := v.audit()
	final := 0
	for i := range trees {
		if trees[i].Flags&format.LogTreesFinalized != 0 {
			final++
		}
	}
	if !running || final != 6 || len(trees) != 12 || m.lt.GetTransSeq <= st.Seq {
		t.Errorf("merge status %+v, %d of %d log trees are final", st, final, len(trees))
	}
	if c := counts.Snapshot(); c.LogMergeStart != 1 || c.LogMergeWaitTimeout != 0 {
		t.Errorf("counters %+v", c)
	}
}

// TestMergeWait has a mount that does not commit when it is asked to: a mount that waits
// for it goes on, and all together start the merge when it has committed.
func TestMergeWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		var now mergeNow
		var wait atomic.Int64
		wait.Store(int64(20 * time.Millisecond))
		counts := new(server.Counters)
		s := v.start(now.options(0), func(o *server.Options) {
			o.Counters = counts
			o.MergeWait = func() time.Duration { return time.Duration(wait.Load()) }
		})
		var asked atomic.Int64
		slow := v.mount(s, 7, 0, map[format.NetCmd]rpc.Handler{
			format.CmdSyncLogTrees: func(_ uint64, _ []byte, reply func([]byte, error)) {
				asked.Add(1)
				reply(nil,
					nil)
			},
		})
		must(t, slow.open(t.Context()))
		must(t, slow.write(3, 3))
		m := v.mount(s, 8, 0, nil)
		must(t, m.open(t.Context()))
		must(t, m.write(3, 3))
		must(t, m.commit(t.Context(), 1))
		now.Store(true)
		must(t, m.open(t.Context()))
		_, trees := v.audit()
		if _, running := v.mergeStatus(); running || len(trees) != 2 || m.lt.Nr != 1 || asked.Load() != 1 {
			t.Errorf("mount was asked %d times, log trees %+v", asked.Load(), trees)
		}
		if c := counts.Snapshot(); c.LogMergeWaitTimeout != 1 || c.LogMergeStart != 0 {
			t.Errorf("counters %+v", c)
		}

		// It is not waited for again at once, though a merge is still due.
		wait.Store(int64(time.Hour))
		must(t, m.write(3, 3))
		must(t, m.commit(t.Context(), 1))
		must(t, m.open(t.Context()))

		// Now m waits, and so does a new mount. Others are served meanwhile.
		must(t, m.write(3, 3))
		must(t, m.commit(t.Context(), 1))
		now.Store(true)
		third := v.mount(s, 9, 0, nil)
		var wg sync.WaitGroup
		for _, m := range []*mount{m, third} {
			wg.Go(func() {
				if err := m.open(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		var again format.LogTrees
		wg.Go(func() { // the same request once more
			var err error
			if again, err = m.l.GetLogTrees(t.Context()); err != nil {
				t.Error(err)
			}
		})
		for range 5 {
			_, err := m.l.AllocInodes(t.Context(), 1)
			must(t, err)
			_, err = slow.l.GetLastSeq(t.Context())
			must(t, err)
		}
		must(t, slow.commit(t.Context(), 1))
		must(t, slow.open(t.Context()))
		wg.Wait()
		st, running := v.mergeStatus()
		v.audit()
		if !running || min(m.lt.GetTransSeq, slow.lt.GetTransSeq, third.lt.GetTransSeq) <= st.Seq {
			t.Errorf("merge status %+v, transactions %d, %d, %d", st, m.lt.GetTransSeq, slow.lt.GetTransSeq,
				third.lt.GetTransSeq)
		}
		if again != m.lt {
			t.Errorf("log trees %+v, after a repeated request %+v", m.lt, again)
		}
		if m.lt.Nr != 2 || slow.lt.Nr != 2 || third.lt.Nr != 1 {
			t.Errorf("log trees %d, %d, %d", m.lt.Nr, slow.lt.Nr, third.lt.Nr)
		}
	})
}

// TestMergeWithSlowCommits: the commits of busy mounts take longer than the next transactions of
// others wait for them. A merge starts all the same before long.
func TestMergeWithSlowCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, 1)
		var now mergeNow
		counts := new(server.Counters)
		s := v.start(now.options(500*time.Millisecond), func(o *server.Options) {
			o.Counters, o.ShareWait = counts, 5*time.Second
		})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for rid := range format.Rid(4) {
			asked := make(chan struct{}, 1)
			m := v.mount(s, 20+rid, 0, map[format.NetCmd]rpc.Handler{
				format.CmdSyncLogTrees: func(_ uint64, _ []byte, reply func([]byte, error)) {
					select {
					case asked <- struct{}{}:
					default:
					}
					reply(nil, nil)
				},
			})
			wg.Go(func() {
				for ctx.Err() == nil {
					must(t, errors.Join(m.open(t.Context()), m.write(1, 1)))
					select {
					case <-asked:
					case <-time.After(10*time.Second + time.Duration(rid)*time.Second):
					case <-ctx.Done():
					}
					time.Sleep(time.Duration(rid+1) * 700 * time.Millisecond)
					must(t, m.commit(t.Context(), 1))
				}
			})
		}
		time.Sleep(time.Minute)
		now.Store(true)
		time.Sleep(10 * time.Minute)
		if c := counts.Snapshot(); c.LogMergeStart == 0 {
			t.Errorf("no merge in ten minutes: %+v", c)
		}
		cancel()
		wg.Wait()
		s.Stop()
	})
}

// TestStopWhileWaiting stops the server while a mount waits for another.
func TestStopWhileWaiting(t *testing.T) {
	v := newVolume(t, 1)
	var now mergeNow
	s := v.start(now.options(time.Hour))
	asked := make(chan struct{})
	slow := v.mount(s, 7, 0, map[format.NetCmd]rpc.Handler{
		format.CmdSyncLogTrees: func(_ uint64, _ []byte, reply func([]byte, error)) { close(asked) },
	})
	must(t, slow.open(t.Context()))
	m := v.mount(s, 8, 0, nil)
	now.Store(true)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := m.open(t.Context()); !errors.Is(err, syscall.ECONNABORTED) {
			t.Errorf("open: %v", err)
		}
	})
	<-asked
	s.Stop()
	wg.Wait()
	v.audit()
}

// TestProperty25_LogTreesOfNobodyAreMerged reclaims a mount without making its log tree final. It
// takes part in the merge that the next transaction starts.
func TestProperty25_LogTreesOfNobodyAreMerged(t *testing.T) {
	v := newVolume(t, 1)
	var skip atomic.Bool
	skip.Store(true)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	defer log.Close()
	s := v.start(func(o *server.Options) {
		o.SkipFinalize, o.Log = func() bool { return skip.Swap(false) }, slog.New(slog.NewTextHandler(log, nil))
	})
	m := v.mount(s, 7, 0, nil)
	must(t, m.open(t.Context()))
	must(t, m.write(9, 9))
	must(t, m.commit(t.Context(), 1))
	must(t, m.l.Farewell(t.Context()))
	if _, trees := v.audit(); len(trees) != 1 || trees[0].Flags != 0 {
		t.Fatalf("log trees %+v", trees)
	}
	m = v.mount(s, 8, 0, nil)
	must(t, m.open(t.Context()))
	_, trees := v.audit()
	if st, running := v.mergeStatus(); !running || len(trees) != 2 || trees[0].FinalizeSeq == 0 ||
		trees[0].FinalizeSeq >= st.Seq {
		t.Errorf("merge status %+v, log trees %+v", st, trees)
	}
	if text, _ := os.ReadFile(log.Name()); !regexp.MustCompile(`orphan log.*rid=0+7\b`).Match(text) {
		t.Errorf("the log does not name the repair:\n%s", text)
	}
}

// TestCrashAtMergeStart cuts the power at every write of the server while a
// merge is started. The mounts go on with the next server, where they left off.
func TestCrashAtMergeStart(t *testing.T) {
	testenv.Slow(t)
	v := newVolume(t, 1)
	var now mergeNow
	s := v.start(now.options(time.Hour))
	rids := []format.Rid{7, 8, 9}
	var mounts []*mount
	for _, rid := range rids {
		m := v.mount(s, rid, 0, nil)
		must(t, m.open(t.Context()))
		must(t, m.write(20, 2000))
		mounts = append(mounts, m)
	}
	for _, m := range mounts {
		must(t, m.commit(t.Context(), 1))
	}
	var disks []*simdisk.Disk
	r := rand.New(rand.NewPCG(1, 2))
	v.meta.OnWrite(func(simdisk.FaultOp) { disks = append(disks, v.meta.Crash(r, r.IntN(101))) })
	now.Store(true)
	for _, m := range mounts {
		must(t, m.open(t.Context()))
	}
	v.meta.OnWrite(nil)
	before, after := 0, 0
	for i, d := range disks {
		cv := v.on(d)
		cv.audit()
		if _, running := cv.mergeStatus(); running {
			after++
		} else {
			before++
		}
		if invariants.Enabled && i%4 != 0 {
			continue // these builds check so much that it takes long
		}
		s := cv.start()
		for k, rid := range rids {
			m := cv.mount(s, rid, 0, nil)
			m.next = mounts[k].next
			for range 2 {
				must(t, m.open(t.Context()))
				must(t, m.write(3, 3))
				must(t, m.commit(t.Context(), 1))
			}
			sup, trees := cv.audit()
			if got := cv.counters(sup, trees)[rid]; got != m.acked || got <= mounts[k].acked {
				t.Fatalf("crash %d: mount %d has %d on disk, committed %d", i, rid, got, m.acked)
			}
		}
		s.Stop()
	}
	if before == 0 || after == 0 {
		t.Errorf("%d crashes before the start, %d after", before, after)
	}
}
