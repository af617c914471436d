// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sim_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/tests/rig/simnet"
)

// createTime is what a create takes through FUSE. Processors take no fake time.
const createTime = 150 * time.Microsecond

// creator creates files in a directory that other mounts use too.
type creator struct {
	m       *mount.Mount
	prefix  string
	files   int
	synced  int // so many files are durable
	longest time.Duration
	err     error // that ended it
}

// run creates files until end, and syncs after each syncEvery.
func (c *creator) run(dir format.Ino, end time.Time, syncEvery int) {
	v := c.m.Volume()
	for ; time.Now().Before(end) && c.err == nil; time.Sleep(createTime) {
		began := time.Now()
		if _, c.err = v.Create(root, dir, fmt.Sprint(c.prefix, c.files), 0o644); c.err != nil {
			return
		}
		c.longest = max(c.longest, time.Since(began))
		if c.files++; c.files%syncEvery == 0 {
			if c.err = v.Fsync(root, dir); c.err == nil {
				c.synced = c.files
			}
		}
	}
}

// startCreators starts a creator on each mount, in a new directory.
func startCreators(
	t *testing.T, all []*mount.Mount, last time.Duration, syncEvery int,
) (dir format.Ino, list []*creator, wait func()) {
	d, err := all[0].Volume().Mkdir(root, format.RootIno, "shared", 0o755)
	if err == nil {
		err = all[0].Volume().Fsync(root, d.Ino)
	}
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	end := time.Now().Add(last)
	for i, m := range all {
		c := &creator{m: m, prefix: fmt.Sprint(i, ".")}
		list = append(list, c)
		wg.Go(func() { c.run(d.Ino, end, syncEvery) })
	}
	return d.Ino, list, wg.Wait
}

func (c *cluster) closeAndCheck(all []*mount.Mount) {
	var wg sync.WaitGroup
	for _, m := range all {
		wg.Go(func() {
			if err := m.Close(c.t.Context()); err != nil {
				c.errorf("unmount: %v", err)
			}
		})
	}
	wg.Wait()
	checkDisks(c.t, fmt.Sprintf("SEED=%d: at the end", c.seed), disks{c.disks[metaDisk].Disk, c.disks[dataDisk].Disk})
}

// TestManyMounts lets whole mounts create files in one directory. No mount starves, and they
// commit for turns, not for files.
func TestManyMounts(t *testing.T) {
	type size struct {
		mounts  int
		last    time.Duration
		commits float64 // at most, for 1000 files
	}
	sizes := []size{{3, 500 * time.Millisecond, 5}}
	if *campaign {
		sizes = []size{{3, 10 * time.Second, 5}, {16, 10 * time.Second, 15}, {64, 10 * time.Second, 30}}
	}
	for _, s := range sizes {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 1, s.mounts-1)
			c.net = simnet.New(simnet.Options{Link: simnet.Link{Delay: 100 * time.Microsecond}})
			all := c.mountAll()
			_, creators, wait := startCreators(t, all, s.last, 1<<30)
			wait()
			files, fewest, commits, longest := 0, 1<<30, 0.0, time.Duration(0)
			for _, cr := range creators {
				if cr.err != nil {
					t.Error(cr.err)
				}
				files, fewest, longest = files+cr.files, min(fewest, cr.files), max(longest, cr.longest)
				commits += float64(cr.m.Counters()["trans_commit_written"])
			}
			commits *= 1000 / float64(files)
			if commits > s.commits || fewest < files/s.mounts/4 {
				t.Errorf("%d mounts: %.1f commits for 1000 files; one mount created %d of %d", s.mounts,
					commits, fewest, files)
			}
			t.Logf("campaign: %d mounts in one directory: %.2f times the rate of one, %.1f commits for 1000 files, "+
				"longest call %v",
				s.mounts, float64(files)/float64(s.last/createTime), commits, longest.Round(time.Millisecond))
			c.closeAndCheck(all)
		})
	}
}

// TestDeathInTurns kills the leader or another mount at some moment of the turns. The others go on
// without an error and keep all their files, and the dead one keeps those that it has synced.
func TestDeathInTurns(t *testing.T) {
	for i, seed := range seeds(t, 2, 60) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, seed, 3, 0)
			c.heartbeat = uint64(heartbeat / time.Millisecond)
			c.onFence = func() { go c.fence() }
			all := c.mountAll()
			dir, creators, wait := startCreators(t, all, 400*time.Millisecond, 200)
			time.Sleep(time.Duration(c.hosts[0].dice.roll(int(300 * time.Millisecond))))
			var victim *mount.Mount
			var others []*mount.Mount
			for _, m := range all {
				if victim == nil && leads(t, m) == (i%2 == 0) {
					victim = m
				} else {
					others = append(others, m)
				}
			}
			c.processOf(victim).kill()
			victim.Abort()
			wait()
			for _, cr := range creators {
				want := cr.files
				if cr.m == victim {
					want = cr.synced
				} else if cr.err != nil {
					c.errorf("a mount that lives: %v", cr.err)
				}
				for n := range want {
					if _, err := others[0].Volume().Lookup(root, dir, fmt.Sprint(cr.prefix, n)); err != nil {
						c.errorf("file %s%d: %v", cr.prefix, n, err)
						break
					}
				}
			}
			c.closeAndCheck(others)
		})
	}
}
