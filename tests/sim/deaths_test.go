// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/mount"
)

// heartbeat is the timeout of the members whose deaths are measured.
const heartbeat = 2 * time.Second

// TestDeathTimes kills mounts of hosts that can prove nothing of each other, and an agent
// answers at once. Other mounts may wait for the locks of the dead one no longer than the
// options promise. Time is that of the protocol alone: processors take none.
func TestDeathTimes(t *testing.T) {
	for _, v := range []struct {
		name   string
		leader bool
		limit  time.Duration
	}{
		{"leader", true, heartbeat + 2*time.Second},
		{"client", false, 20 * time.Second},
	} {
		var worst time.Duration
		list := seeds(t, 3, 100)
		for _, seed := range list {
			t.Run(fmt.Sprintf("%s/seed=%d", v.name, seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					took := killOne(t, seed, v.leader)
					if worst = max(worst, took); took > v.limit {
						t.Errorf("repeat with SEED=%d: the survivors waited %v for a dead %s, may be %v", seed,
							took, v.name, v.limit)
					}
				})
			})
		}
		t.Logf("campaign: simulated death of a %s: the survivors waited %v at the longest of %d runs",
			v.name, worst, len(list))
	}
}

// killOne kills a mount and returns how long another one takes to create a file in a
// directory that the dead one had locked.
func killOne(t *testing.T, seed uint64, leader bool) (took time.Duration) {
	c := newCluster(t, seed, 3, 0)
	c.heartbeat = uint64(heartbeat / time.Millisecond)
	c.onFence = func() { go c.fence() }
	all := c.mountAll()
	victim, others := all[0], all[1:]
	for i, m := range all {
		if leads(t, m) == leader {
			victim, all[i] = m, all[0]
			break
		}
	}
	d, err := victim.Volume().Mkdir(root, 1, "locked", 0o755)
	if err == nil {
		err = victim.Volume().Fsync(root, d.Ino)
	}
	if err == nil {
		_, err = victim.Volume().Create(root, d.Ino, "lost", 0o644)
	}
	time.Sleep(time.Duration(1 + c.hosts[0].dice.roll(int(3*time.Second))))
	began := time.Now()
	c.processOf(victim).kill()
	if err == nil {
		_, err = others[0].Volume().Create(root, d.Ino, "next", 0o644)
	}
	if took = time.Since(began); err != nil {
		t.Errorf("SEED=%d: %v", seed, err)
	}
	victim.Abort()
	var wg sync.WaitGroup
	for _, m := range others {
		wg.Go(func() {
			if err := m.Close(t.Context()); err != nil {
				t.Errorf("SEED=%d: unmount: %v", seed, err)
			}
		})
	}
	wg.Wait()
	checkDisks(t, fmt.Sprintf("SEED=%d: at the end", seed), disks{c.disks[0], c.disks[1]})
	return took
}

// mountAll mounts all hosts at once.
func (c *cluster) mountAll() []*mount.Mount {
	c.t.Helper()
	var wg sync.WaitGroup
	for _, h := range c.hosts {
		wg.Go(func() {
			if _, err := h.boot().mount(); err != nil {
				c.errorf("host %s does not mount: %v", h.addr, err)
			}
		})
	}
	wg.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
	return c.mounts()
}

func (c *cluster) processOf(m *mount.Mount) *process {
	for _, h := range c.hosts {
		if p := h.run.Load(); p.m.Load() == m {
			return p
		}
	}
	return nil
}

func leads(t *testing.T, m *mount.Mount) bool {
	t.Helper()
	text, err := m.Status().Find("sysfs/quorum/is_leader").Read()
	if err != nil {
		t.Fatal(err)
	}
	return text[0] == '1'
}
