// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package peers measures other rings and stores beside ours: see doc/reference/benchmarks.md#peers.
// A test fails on an error or on wrong data, never on a figure.
package peers

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"
)

var rounds = flag.Int("rounds", 5, "how often each peer runs")

func must(t *testing.T, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// cost is what one operation takes. CPU time and allocations are those of the whole process.
type cost struct{ seconds, cpuSeconds, allocs float64 }

var start = time.Now()

func used() cost {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // cannot fail
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return cost{time.Since(start).Seconds(), float64(r.Utime.Nano()+r.Stime.Nano()) / 1e9, float64(m.Mallocs)}
}

// measure runs fn, which returns its number of operations.
func measure(fn func() int) cost {
	runtime.GC()
	a := used()
	n := float64(fn())
	b := used()
	return cost{(b.seconds - a.seconds) / n, (b.cpuSeconds - a.cpuSeconds) / n, (b.allocs - a.allocs) / n}
}

// peer is a named implementation. The first of a list is ours.
type peer[T any] struct {
	name string
	open T
}

// compare runs the peers in turn, each round beginning with another one, and prints medians.
func compare[T any](t *testing.T, peers []peer[T], run func(open T) cost) {
	costs := make([][]cost, len(peers))
	for round := range *rounds {
		for turn := range peers {
			i := (round + turn) % len(peers)
			costs[i] = append(costs[i], run(peers[i].open))
		}
	}
	fmt.Printf("\n%-28s %12s %8s %8s %12s\n", t.Name(), "operations/s", "CPU us", "allocs", "ours / this")
	for i, p := range peers {
		c := medians(costs[i])
		fmt.Printf("  %-26s %12.0f %8.2f %8.2f %12.2f\n", p.name, 1/c.seconds, c.cpuSeconds*1e6, c.allocs,
			c.seconds/medians(costs[0]).seconds)
	}
}

func medians(costs []cost) cost {
	var seconds, cpu, allocs []float64
	for _, c := range costs {
		seconds, cpu, allocs = append(seconds, c.seconds), append(cpu, c.cpuSeconds), append(allocs, c.allocs)
	}
	return cost{median(seconds), median(cpu), median(allocs)}
}

func median(v []float64) float64 {
	slices.Sort(v)
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}
