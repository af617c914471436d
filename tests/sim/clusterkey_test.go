// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// A new leader holds a mutex while it waits for time to pass, so these tests need the mutexes of
// package syncs.

//go:build race || invariants || sim

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/quorum/clusterkey"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/simnet"
)

// keyCluster is a cluster in which no mount that lives may be fenced.
func keyCluster(t *testing.T, seed uint64, members, clients int, hasKey bool) *cluster {
	c := newCluster(t, seed, members, clients)
	c.heartbeat = uint64(heartbeat / time.Millisecond)
	c.onFence = func() { go c.fence() }
	t.Cleanup(func() {
		if n := c.fenced.Load(); n != 0 {
			c.errorf("%d mounts were fenced", n)
		}
	})
	if hasKey {
		c.addKey()
	}
	return c
}

func (c *cluster) leader() *process {
	for _, m := range c.mounts() {
		if p := c.processOf(m); p.h.slot != mountstate.NoSlot && leads(c.t, m) {
			return p
		}
	}
	c.t.Fatal("no leader")
	return nil
}

// keyLoad lets mounts take turns in creating and syncing files. stop returns the names that are
// durable.
func (c *cluster) keyLoad(all []*mount.Mount) (stop func() []string) {
	var wg sync.WaitGroup
	var stopped atomic.Bool
	names := make([][]string, len(all))
	for i, m := range all {
		p := c.processOf(m)
		wg.Go(func() {
			for pause := 40 * time.Millisecond; !stopped.Load(); time.Sleep(pause) {
				name := fmt.Sprint(m.ID(), ".", len(names[i]))
				_, err := m.Volume().Create(root, format.RootIno, name, 0o644)
				if err == nil {
					err = m.Volume().Fsync(root, format.RootIno)
				}
				if err != nil {
					if p.ctx.Err() == nil {
						c.errorf("a mount that lives: %v", err)
					}
					return
				}
				names[i], pause = append(names[i], name), min(2*pause, 2*time.Second)
			}
		})
	}
	return func() (all []string) {
		stopped.Store(true)
		wg.Wait()
		for _, list := range names {
			all = append(all, list...)
		}
		return all
	}
}

// finishKeyTest checks that both blocks have the mode and that the files exist, and unmounts.
func (c *cluster) finishKeyTest(want clusterkey.Mode, names []string) {
	all := c.mounts()
	blocks, _ := c.keyBlocks()
	if both := blocks.Read(); both[0].State != both[1].State || both[0].State.Mode() != want {
		c.errorf("the blocks have %v and %v, want mode %s", both[0].State, both[1].State, want)
	}
	for _, name := range names {
		if _, err := all[0].Volume().Lookup(root, format.RootIno, name); err != nil {
			c.errorf("file %s: %v", name, err)
		}
	}
	c.closeAndCheck(all)
}

var keyChanges = []struct {
	op    clusterkey.Op
	after clusterkey.Mode
	steps int // moments before a write of a key block, before its flush, and after that
}{
	{clusterkey.OpOn, clusterkey.On, 15}, {clusterkey.OpRotate, clusterkey.On, 12},
	{clusterkey.OpOff, clusterkey.Off, 12},
}

// atKeyStep calls blow once, at a moment of the leader's writes to the key blocks.
func atKeyStep(leader *process, step int, blow func()) {
	var mu sync.Mutex
	writes, unflushed := 0, false
	fault := func(op simdisk.FaultOp) error {
		mu.Lock()
		now := -1
		if blkno := format.Blkno(op.Off >> format.SmallShift); op.Write && blkno-clusterkey.FirstBlkno < 2 {
			now, unflushed = 3*writes, true
			writes++
		} else if op.Flush && unflushed {
			now, unflushed = 3*writes-2, false
		}
		mu.Unlock()
		if now == step {
			blow()
		} else if op.Flush && now >= 0 && now+1 == step {
			time.AfterFunc(4*diskTime, blow) // after the second block, mounts are reconnecting
		}
		return nil
	}
	leader.devs[metaDisk].fault.Store(&fault)
}

// TestKeyChangeSurvives kills the leader, or cuts all power, at the steps of each change under
// load. The short form takes every sixth case, and the seed chooses which.
func TestKeyChangeSurvives(t *testing.T) {
	runs := 0
	for _, seed := range seeds(t, 1, 10) {
		for _, change := range keyChanges {
			for n := range 2 * change.steps {
				if step, powerCut := n/2, n%2 == 1; *campaign || (seed+uint64(step+3*(n%2)))%6 == 0 {
					runs++
					t.Run(fmt.Sprintf("%s/step=%d/powerCut=%t", change.op, step, powerCut), func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) {
							c := keyCluster(t, seed, 3, 1, change.op != clusterkey.OpOn)
							c.finishKeyTest(change.after, c.interruptKeyChange(change.op, step, powerCut))
						})
					})
				}
			}
		}
	}
	t.Logf("campaign: key changes: %d interrupted by a leader's death or a power cut", runs)
}

func (c *cluster) interruptKeyChange(op clusterkey.Op, step int, powerCut bool) (names []string) {
	all := c.mountAll()
	stop, leader, struck := c.keyLoad(all), c.leader(), make(chan struct{})
	atKeyStep(leader, step, func() {
		if powerCut {
			c.powerCut(rand.New(rand.NewPCG(c.seed, uint64(step))))
		} else {
			leader.kill()
		}
		close(struck)
	})
	client := c.hosts[3].run.Load()
	_, err := changeKey(client.ctx, client.m.Load(), op)
	<-struck
	for _, m := range all {
		if powerCut || m == leader.m.Load() {
			m.Abort()
		}
	}
	names = stop()
	if powerCut {
		_, err = changeKey(c.t.Context(), c.mountAll()[0], op)
	}
	if err != nil {
		c.errorf("%s: %v", op, err)
	}
	return names
}

// TestKeyChangesUnderLoad goes through all changes from each kind of mount, without an election.
func TestKeyChangesUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := keyCluster(t, 1, 2, 1, false)
		all := c.mountAll()
		term, _ := c.lastSuper()
		stop := c.keyLoad(all)
		if _, err := changeKey(t.Context(), all[0], clusterkey.OpRotate); !errors.Is(err, syscall.ENOKEY) {
			t.Errorf("rotation without a key: %v", err)
		}
		var numbers []uint64
		for i, op := range []clusterkey.Op{
			clusterkey.OpOn, clusterkey.OpOn, clusterkey.OpRotate, clusterkey.OpOff, clusterkey.OpOff, clusterkey.OpOn,
		} {
			s, err := changeKey(t.Context(), all[i%len(all)], op)
			if err != nil {
				t.Errorf("%s: %v", op, err)
			}
			numbers = append(numbers, s.Number)
		}
		if got := fmt.Sprint(numbers); got != "[1 1 3 0 0 7]" {
			t.Errorf("key numbers %s", got)
		}
		names := stop()
		if now, _ := c.lastSuper(); now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}
		c.finishKeyTest(clusterkey.On, names)
	})
}

// TestKeyChangeWaitsForAbsentMount: a change names the mount that it waits for, and finishes when
// that is back.
func TestKeyChangeWaitsForAbsentMount(t *testing.T) {
	const absence = 8 * time.Second
	for i, change := range keyChanges {
		for _, paused := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := keyCluster(t, uint64(i+1), 3, 0, change.op != clusterkey.OpOn)
				stop, leader := c.keyLoad(c.mountAll()), c.leader()
				absent := c.hosts[(leader.h.slot+1)%3]
				atKeyStep(leader, 0, func() {
					if paused {
						absent.pause(absence)
					} else {
						absent.links(simnet.Link{Cut: true}, simnet.Link{Cut: true}, absence)
					}
				})
				named, rid := false, fmt.Sprintf("%016x", uint64(absent.run.Load().m.Load().Rid()))
				_, err := clusterkey.Drive(t.Context(), keyOf(leader.m.Load()), change.op, func(s clusterkey.Status) {
					named = named || s.Mode.IsChanging() && strings.Join(s.Waiting, "") == rid
				})
				if err != nil || !named {
					t.Errorf("%s, paused %t: %v; the status has named the mount: %t", change.op, paused, err, named)
				}
				c.finishKeyTest(change.after, stop())
			})
		}
	}
}

// TestDamagedKey: mounts that run keep their key, also through an election, and no further one
// starts until the key is rotated.
func TestDamagedKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := keyCluster(t, 1, 3, 1, true)
		late := c.hosts[3]
		c.hosts = c.hosts[:3]
		c.mountAll()
		c.disks[metaDisk].Corrupt(int64(clusterkey.FirstBlkno)<<format.SmallShift, 2*format.SmallSize)
		if _, err := late.boot().mount(); !errors.Is(err, clusterkey.ErrDamaged) {
			t.Errorf("mount: %v", err)
		}
		leader := c.leader()
		leader.kill()
		leader.m.Load().Abort()
		m := c.mounts()[0]
		if k := m.Vitals().ClusterKey; !k.Damaged || k.Mode != clusterkey.On {
			t.Errorf("status %+v", k)
		}
		if _, err := changeKey(t.Context(), m, clusterkey.OpRotate); err != nil {
			t.Error(err)
		}
		if _, err := late.boot().mount(); err != nil {
			t.Error(err)
		}
		c.hosts = append(c.hosts, late)
		c.finishKeyTest(clusterkey.On, nil)
	})
}

// TestKeyedCluster is TestCluster while the key is changed again and again. A change may fail
// there, but the cluster must heal and keep its files.
func TestKeyedCluster(t *testing.T) {
	length := 20 * time.Second
	if *campaign {
		length = 2 * time.Minute
	}
	for _, seed := range seeds(t, 1, 20) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				runCluster(t, seed, length, func(c *cluster) {
					for i, end := 0, time.Now().Add(length); time.Now().Before(end); time.Sleep(2 * time.Second) {
						p := c.hosts[i%len(c.hosts)].run.Load()
						if p == nil || p.m.Load() == nil {
							continue
						}
						ctx, cancel := context.WithDeadline(p.ctx, end)
						_, _ = changeKey(ctx, p.m.Load(), keyChanges[i/2%len(keyChanges)].op)
						cancel()
						i++
					}
				})
			})
		})
	}
}
