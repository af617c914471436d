// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/base/invariants"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
)

// mergeStorm is a storm whose mounts write and merge.
type mergeStorm struct {
	*storm
	keys    int          // of items
	calm    atomic.Bool  // no faults for now
	written atomic.Int64 // transactions

	mu sync.Mutex
	w  *writer // guarded by mu
}

func (st *mergeStorm) client() *client {
	m := &mount{t: st.v.t, v: st.v, rid: format.Rid(st.nextRid.Add(1)), files: map[uint64]extent{}}
	m.c = st.v.newCache()
	return &client{mount: m, st: st.storm}
}

// write commits one transaction, alone, so that it is known which items are newest.
func (st *mergeStorm) write(c *client) {
	ctx := context.Background()
	st.mu.Lock()
	defer st.mu.Unlock()
	c.until(func() error { return c.open(ctx) })
	if st.stop.Load() {
		return
	}
	st.calm.Store(true)
	defer st.calm.Store(false)
	items := st.w.items(c.lt.GetTransSeq, 1+st.w.r.IntN(60))
	must(c.t, c.put(items...))
	c.lt.InodeCountDelta += 3
	st.w.count += 3
	must(c.t, c.flush())
	c.until(func() error { return c.l.CommitLogTrees(ctx, &c.lt) })
	st.w.wrote(items)
	st.written.Add(1)
}

// live writes and merges, until the mount leaves or dies.
func (st *mergeStorm) live(r *rand.Rand) {
	ctx := context.Background()
	c := st.client()
	for range 1 + r.IntN(12) {
		st.write(c)
		for range 1 + r.IntN(4) {
			if !st.merge(c, r) {
				c.die()
				return
			}
		}
	}
	if r.IntN(2) == 0 {
		c.until(func() error { return c.l.Farewell(ctx) })
		return
	}
	c.die()
}

// merge works on a request, if there is one. It returns false if the mount is to
// die with it.
func (st *mergeStorm) merge(c *client, r *rand.Rand) (alive bool) {
	ctx := context.Background()
	var req format.MergeRequest
	var err error
	for range 1 + r.IntN(8)/7 { // sometimes an answer is lost
		c.until(func() error {
			if req, err = c.l.GetLogMerge(ctx); errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ENOLINK) {
				return nil
			}
			return err
		})
	}
	if err != nil || st.stop.Load() {
		time.Sleep(time.Millisecond)
		return true
	}
	comp, err := c.mount.merge(&req, r, max(10, st.keys/100))
	if err != nil || r.IntN(12) == 0 {
		comp.Flags = format.MergeCompleteError
	}
	if r.IntN(15) == 0 {
		return false
	}
	for range 1 + r.IntN(8)/7 { // or a request is repeated
		c.until(func() error {
			if err := c.l.CommitLogMerge(ctx, &comp); !errors.Is(err, syscall.ENOENT) {
				return err
			}
			return nil
		})
	}
	return true
}

// TestMergeStorm lets mounts write, merge, fail, leave and die, while servers come
// and go and the disk has faults. At every moment the volume has the items that it
// should have, and in the end they are all in fs_root.
func TestMergeStorm(t *testing.T) {
	testenv.Slow(t)
	t.Run("low", func(t *testing.T) { stormOfMerges(t, testenv.Seed(t), 30, false) })
	t.Run("tall", func(t *testing.T) { stormOfMerges(t, testenv.Seed(t), 5, true) })
}

func stormOfMerges(t *testing.T, seed uint64, rounds int, tall bool) {
	if invariants.Enabled {
		rounds /= 4
	}
	v := newVolumeOf(t, 1, 2*metaBlocks, 16<<20)
	st := &mergeStorm{storm: &storm{v: v, acked: map[format.Rid]uint64{}, seed: seed}}
	st.nextRid.Store(100)
	counts := new(server.Counters)
	start := func(o *server.Options) {
		st.start(o)
		o.Counters, o.MergeWait = counts, func() time.Duration { return 5 * time.Millisecond }
	}
	s := v.start(start)
	st.srv.Store(s)
	if st.keys = 900; tall {
		st.keys = 54000
	}
	if st.w = newWriter(v, seed, st.keys); tall {
		st.w.tall(s)
	}
	var wg sync.WaitGroup
	for i := range uint64(4) {
		wg.Go(func() {
			r := rand.New(rand.NewPCG(seed, 100+i))
			for !st.stop.Load() {
				st.live(r)
			}
		})
	}
	st.run(rand.New(rand.NewPCG(seed, 1)), rounds, start)
	wg.Wait()
	st.srv.Load().Stop()
	t.Logf("%d merges", counts.Snapshot().LogMergeComplete)
	if !t.Failed() {
		v.resumeMerge(st.w, rand.New(rand.NewPCG(seed, 2)))
	}
}

// run changes servers and makes the disk fail now and then, and looks at what a
// crash would leave.
func (st *mergeStorm) run(r *rand.Rand, rounds int, start func(*server.Options)) {
	v := st.v
	var mu sync.Mutex
	rate := 0
	fr := rand.New(rand.NewPCG(r.Uint64(), 0))
	v.meta.SetFault(func(simdisk.FaultOp) error {
		mu.Lock()
		defer mu.Unlock()
		if rate > 0 && !st.calm.Load() && fr.IntN(rate) == 0 {
			return simdisk.ErrInjected
		}
		return nil
	})
	setRate := func(n int) {
		mu.Lock()
		defer mu.Unlock()
		rate = n
	}
	restart := func() {
		setRate(0)
		st.srv.Load().Stop()
		st.srv.Store(v.start(start))
	}
	lock := func() { // the holder of the mutex may need a server that has just ended
		for !st.mu.TryLock() {
			if st.srv.Load().Err() != nil {
				restart()
			}
			time.Sleep(100 * time.Microsecond)
		}
	}
	for range rounds {
		setRate([]int{0, 0, 300, 100}[r.IntN(4)])
		want := st.written.Load() + int64(r.IntN(12))
		waitFor(v.t, func() bool { return st.written.Load() >= want || st.srv.Load().Err() != nil })
		if st.srv.Load().Err() != nil || r.IntN(3) == 0 {
			restart()
		}
		lock()
		v.on(v.meta.Crash(r, r.IntN(101))).checkMerge(st.w.want)
		st.mu.Unlock()
	}
	v.meta.SetFault(nil)
	lock()
	st.stop.Store(true)
	st.mu.Unlock()
}
