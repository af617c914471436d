// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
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

// storm is a volume with mounts that come, work, die and leave, servers that
// fail over, and a disk with faults.
type storm struct {
	v       *volume
	srv     atomic.Pointer[server.Server]
	dead    sync.Map // rids that are known to be dead
	stop    atomic.Bool
	nextRid atomic.Uint64
	counts  server.Counters
	seed    uint64
	draws   atomic.Uint64 // calls of sometimes

	mu      sync.Mutex
	acked   map[format.Rid]uint64 // what each mount's last answered commit wrote
	commits int
	deaths  int
	leaves  int
}

func (st *storm) start(o *server.Options) {
	o.Fences = server.NewFenceTable(server.FenceOptions{Proof: func(rid format.Rid) bool {
		_, ok := st.dead.Load(rid)
		return ok
	}})
	o.Counters = &st.counts
	o.MergeWait = func() time.Duration { return 5 * time.Millisecond }
	o.ForceMerge, o.SkipFinalize = st.sometimes, st.sometimes
}

// sometimes is true for one call in eight.
func (st *storm) sometimes() bool {
	return rand.NewPCG(st.seed, st.draws.Add(1)).Uint64()%8 == 0
}

// client is a mount that goes from server to server.
type client struct {
	*mount
	st *storm
	on *server.Server // that l is connected to
}

// connected makes sure that the client is connected to the current server.
func (c *client) connected() error {
	s := c.st.srv.Load()
	if c.on == s && c.l != nil {
		return nil
	}
	l, err := c.v.greet(s, c.rid)
	if err != nil {
		return err
	}
	c.l, c.on = l, s
	return nil
}

// until repeats fn on whatever server runs until it succeeds.
func (c *client) until(fn func() error) {
	for !c.st.stop.Load() {
		if err := c.connected(); err != nil {
			continue
		}
		if err := fn(); err == nil {
			return
		}
	}
}

// live is a client's life.
func (c *client) live(r *rand.Rand) {
	ctx := context.Background()
	for range r.IntN(6) {
		c.until(func() error { return c.open(ctx) })
		if c.st.stop.Load() {
			return
		}
		err := errors.Join(c.write(r.IntN(20), r.IntN(2000)), c.remove(r.IntN(15)))
		for err == nil {
			if err = c.flush(); err == nil || !errors.Is(err, syscall.EIO) {
				break
			}
			err = nil
		}
		if err != nil && !errors.Is(err, syscall.EIO) {
			c.t.Error(err)
			return
		}
		if err != nil || r.IntN(8) == 0 {
			c.die() // with a transaction open
			return
		}
		done := false
		c.until(func() error {
			err := c.l.CommitLogTrees(ctx, &c.lt)
			done = err == nil
			return err
		})
		if done {
			c.st.mu.Lock()
			c.st.acked[c.rid] = c.lt.GetTransSeq
			c.st.commits++
			c.st.mu.Unlock()
		}
	}
	if r.IntN(2) == 0 {
		c.until(func() error { return c.l.Farewell(ctx) })
		c.st.count(&c.st.leaves)
		return
	}
	c.die()
}

// die ends the client without a farewell.
func (c *client) die() {
	c.st.dead.Store(c.rid, true)
	if c.l != nil {
		c.l.Close()
	}
	c.st.count(&c.st.deaths)
}

func (st *storm) count(n *int) {
	st.mu.Lock()
	defer st.mu.Unlock()
	*n++
}

// TestStorm lets everything happen at once, for a while; at the end every
// block has one owner, and everything that was acknowledged is there.
func TestStorm(t *testing.T) {
	testenv.Slow(t)
	rounds, seeds := 30, 3
	if invariants.Enabled {
		rounds, seeds = 10, 1
	}
	for _, seed := range testenv.Seeds(t, seeds) {
		t.Logf("seed %d", seed)
		v := newVolumeOf(t, 1, 2*metaBlocks, 16<<20)
		st := &storm{v: v, acked: map[format.Rid]uint64{}, seed: seed}
		st.nextRid.Store(100)
		st.srv.Store(v.start(st.start))
		var wg sync.WaitGroup
		for i := range uint64(4) {
			wg.Go(func() {
				r := rand.New(rand.NewPCG(seed, 100+i))
				for !st.stop.Load() {
					m := &mount{t: t, v: v, rid: format.Rid(st.nextRid.Add(1)), files: map[uint64]extent{}}
					m.c = v.newCache()
					(&client{mount: m, st: st}).live(r)
				}
			})
		}
		st.run(rand.New(rand.NewPCG(seed, 1)), rounds)
		st.stop.Store(true)
		wg.Wait()
		st.srv.Load().Stop()
		st.check()
		c := st.counts.Snapshot()
		t.Logf("%d commits, %d deaths, %d farewells, %d merges, %d waited in vain for one",
			st.commits, st.deaths, st.leaves, c.LogMergeStart, c.LogMergeWaitTimeout)
		if !st.enough() {
			t.Errorf("only %d commits, %d merges", st.commits, c.LogMergeStart)
		}
	}
}

// run changes servers and makes the disk fail now and then.
func (st *storm) run(r *rand.Rand, rounds int) {
	v := st.v
	var mu sync.Mutex
	rate := 0
	fr := rand.New(rand.NewPCG(r.Uint64(), 0))
	v.meta.SetFault(func(op simdisk.FaultOp) error {
		mu.Lock()
		defer mu.Unlock()
		if rate > 0 && fr.IntN(rate) == 0 {
			return simdisk.ErrInjected
		}
		return nil
	})
	// How much happens in a round depends on the scheduler, so there may have to be more rounds.
	for i := 0; i < rounds || i < 20*rounds && !st.enough(); i++ {
		mu.Lock()
		rate = []int{0, 0, 300, 100}[r.IntN(4)]
		mu.Unlock()
		want := st.committed() + r.IntN(8)
		waitFor(v.t, func() bool { return st.committed() >= want || st.srv.Load().Err() != nil })
		_ = st.srv.Load().DropMerge(v.t.Context()) // faults are fine
		if st.srv.Load().Err() != nil || r.IntN(3) == 0 {
			mu.Lock()
			rate = 0
			mu.Unlock()
			st.srv.Load().Stop()
			st.srv.Store(v.start(st.start))
		}
	}
	v.meta.SetFault(nil)
}

// enough reports whether the storm has had the commits and merges that make it a test.
func (st *storm) enough() bool {
	return st.committed() >= 10 && st.counts.Snapshot().LogMergeStart >= 2
}

func (st *storm) committed() int {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.commits
}

// check looks at what is left on disk, also after all mounts are reclaimed.
func (st *storm) check() {
	t := st.v.t
	sup, trees := st.v.audit()
	got := st.v.counters(sup, trees)
	for _, rid := range slices.Sorted(maps.Keys(st.acked)) {
		if got[rid] < st.acked[rid] {
			t.Errorf("mount %d committed %d, on disk is %d", rid, st.acked[rid], got[rid])
		}
	}
	st.v.recoverDead(got)
}
