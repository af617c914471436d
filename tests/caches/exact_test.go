// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// TestExactBytes runs the coherence checker on one mount and on three, with and without the page
// cache. With SCOUTFS_READS, the workloads take turns until each of the two forms has made so many
// reads. WORKLOADS chooses workloads. With SCOUTFS_STALL_MS, the daemons stop for so long again and
// again.
func TestExactBytes(t *testing.T) {
	for _, option := range []string{"pagecache", "nopagecache", "zerocopy"} {
		t.Run(option, func(t *testing.T) { checkBytes(t, option) })
	}
}

// checked is what the runs of a workload have counted.
type checked struct{ reads, sized, overlapping, writes, racing, violations int64 }

func checkBytes(t *testing.T, option string) {
	reads, chosen := int64(Number(t, "SCOUTFS_READS", 0)), regexp.MustCompile(os.Getenv("WORKLOADS"))
	turn := min(time.Duration(reads)*time.Microsecond, 2*time.Second)
	var nodes []*Volume
	if option == "zerocopy" {
		nodes = FormatCluster(t, 3, "127.0.0")
		MountZeroCopy(nodes...)
	} else {
		nodes = NewCluster(t, 3, option)
	}
	if ms := Number(t, "SCOUTFS_STALL_MS", 0); ms > 0 {
		for _, v := range nodes {
			defer keepStalling(v, time.Duration(ms)*time.Millisecond)()
		}
	}
	var all checked
	each := map[string]*checked{}
	for again := true; again; again = all.reads > 0 && all.reads < reads {
		for _, mounts := range []int{1, 3} {
			for _, w := range workloads {
				c := &checker{name: fmt.Sprint(w.name, "-", mounts), lends: option == "zerocopy"}
				if !chosen.MatchString(c.name) {
					continue
				}
				for i := range nodes {
					c.dirs = append(c.dirs, nodes[i%mounts].Mnt)
				}
				Within(t, nodes, Limit, func() {
					w.add(c)
					c.run(turn, 8)
				})
				if each[c.name] == nil {
					each[c.name] = new(checked)
				}
				judge(t, c, option, each[c.name], &all)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(each)) {
		t.Logf("%s: %+v", name, *each[name])
	}
	t.Logf("campaign: %s: %d reads, %d of files whose size changes, %d during a change, %d with %s; "+
		"%d writes, %d other violations",
		option, all.reads, all.sized, all.overlapping, all.racing, racingZeros, all.writes, all.violations)
	if allowed := max(1, all.sized/1e6); all.racing > allowed && !Emulated {
		t.Errorf("%d reads with %s, want at most %d", all.racing, racingZeros, allowed)
	}
}

// keepStalling stops the daemon for a third of the time, as an overloaded host would.
func keepStalling(v *Volume, stall time.Duration) (stop func()) {
	pid := v.PID()
	return keepDoing(func() bool {
		time.Sleep(rand.N(4 * stall))
		NoError(v.T, "stop", syscall.Kill(pid, syscall.SIGSTOP))
		time.Sleep(stall)
		return NoError(v.T, "continue", syscall.Kill(pid, syscall.SIGCONT))
	})
}

// judge reports the violations of a run, and adds it to some sums. The page cache may give zeros
// while the size changes: see doc/design/locking.md#what-the-page-cache-cannot-promise.
func judge(t *testing.T, c *checker, option string, sums ...*checked) {
	var racing, others int64
	for kind, n := range c.found {
		report := t.Errorf
		if kind != racingZeros {
			others += int64(n)
		} else if racing = int64(n); option != "nopagecache" {
			report = t.Logf
		}
		report("%s: %s: %d times; first: %s", c.name, kind, n, c.first[kind])
	}
	for _, s := range sums {
		s.reads += c.reads.Load()
		s.sized += c.sized.Load()
		s.overlapping += c.overlapping.Load()
		s.writes += c.writes.Load()
		s.racing += racing
		s.violations += others
	}
}

// The checker finds a change that its writer has lost, in each workload.
func TestCheckerFindsPlantedFaults(t *testing.T) {
	v := NewVolume(t).Mount()
	for _, w := range workloads {
		c := &checker{dirs: []string{v.Mnt, v.Mnt, v.Mnt}, name: w.name, planted: true}
		Within(t, []*Volume{v}, Limit, func() {
			w.add(c)
			c.run(0, 2)
		})
		if c.found[w.finds] == 0 || c.found[failedCall] > 0 {
			t.Errorf("%s: found %v, want %q", w.name, c.first, w.finds)
		}
	}
}
