// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"scoutfs/tests/rig/testenv"
)

func cover(c *coverage, extents []run) (readings int) {
	for isComplete := false; !isComplete; isComplete = c.endReading() {
		readings++
		for _, e := range extents {
			c.add(e.start, e.n)
		}
	}
	return readings
}

// TestCoverage compares the result with a count of the owners of each block.
func TestCoverage(t *testing.T) {
	const first, end = 5, 200_000
	rng := testenv.Rand(t)
	for round := range 200 {
		var extents []run
		for at := uint64(first); at < end; at += extents[len(extents)-1].n {
			extents = append(extents, run{at, min(end-at, 1+rng.Uint64N(1<<rng.IntN(16)))})
		}
		rng.Shuffle(len(extents), func(i, j int) { extents[i], extents[j] = extents[j], extents[i] })
		isWhole := round%4 == 0
		if !isWhole {
			extents = extents[rng.IntN(len(extents)/2):]
		}
		if e := extents[0]; round%4 == 1 { // two more copies would cancel each other in an exclusive or
			extents = append(extents, e, e)
		} else if round%4 == 2 {
			extents[0].start = min(e.start+1, end-e.n)
		}
		c := newCoverage(first, end, 1+rng.IntN(40))
		readings := cover(c, extents)
		got, hasOverlap := c.gaps()
		want, wantOverlap := countOwners(first, end, extents)
		if hasOverlap != wantOverlap || !slices.Equal(got, want) || isWhole && readings != 1 {
			t.Fatalf("round %d: %v, %t after %d readings, want %v, %t", round, got, hasOverlap, readings, want,
				wantOverlap)
		}
	}
}

func countOwners(first, end uint64, extents []run) (gaps []run, hasOverlap bool) {
	isOwned := make([]bool, end)
	for _, e := range extents {
		for b := e.start; b < e.start+e.n; b++ {
			if isOwned[b] {
				return nil, true
			}
			isOwned[b] = true
		}
	}
	for b := first; b < end; b++ {
		switch {
		case isOwned[b]:
		case b > first && !isOwned[b-1]:
			gaps[len(gaps)-1].n++
		default:
			gaps = append(gaps, run{b, 1})
		}
	}
	return gaps, false
}

// BenchmarkCoverageOfAPetabyte has extents of 100 MB in random order, of which some have leaked.
func BenchmarkCoverageOfAPetabyte(b *testing.B) {
	const size, count, leaks = 24_415, 11 << 20, 1000
	order := rand.Perm(count)[leaks:]
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for b.Loop() {
		before, most, readings := heap(), int64(0), 0
		c := newCoverage(0, size*count, maxOpenEdges)
		for isComplete := false; !isComplete; isComplete = c.endReading() {
			for _, nr := range order {
				c.add(uint64(nr)*size, size)
			}
			most = max(most, heap()-before)
			readings++
		}
		gaps, hasOverlap := c.gaps()
		var leaked uint64
		for _, g := range gaps {
			leaked += g.n
		}
		if hasOverlap || leaked != leaks*size {
			b.Errorf("%d blocks have leaked, overlap: %t", leaked, hasOverlap)
		}
		b.ReportMetric(float64(readings), "readings")
		b.ReportMetric(float64(most>>20), "MiB")
	}
}
