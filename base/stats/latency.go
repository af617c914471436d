// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stats

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// This file counts durations in buckets that double, without locks or allocations.

// Buckets is how many buckets there are. The last one has no upper bound.
const Buckets = 28

// Bound is the upper bound of a bucket: 1 µs for the first one, 67 s for the last but one.
func Bound(bucket int) time.Duration { return time.Microsecond << bucket }

// Histogram counts durations. The zero value is ready, and safe for concurrent use.
type Histogram struct {
	micros  atomic.Uint64 // nanoseconds would overflow within weeks if 10,000 requests wait all the time
	buckets [Buckets]atomic.Uint64
}

// Observe counts one duration.
func (h *Histogram) Observe(d time.Duration) {
	ns := uint64(max(d, 1))
	h.buckets[min(bits.Len64((ns-1)/1000), Buckets-1)].Add(1)
	h.micros.Add((ns + 500) / 1000)
}

// Counts returns a snapshot.
func (h *Histogram) Counts() Counts {
	c := Counts{Micros: h.micros.Load()}
	for i := range c.Buckets {
		c.Buckets[i] = h.buckets[i].Load()
	}
	return c
}

// Counts is a snapshot of a [Histogram].
type Counts struct {
	Micros  uint64          `json:"total_us"` // sum of all durations, each rounded
	Buckets [Buckets]uint64 `json:"buckets"`
}

// Add adds the counts of another histogram.
func (c *Counts) Add(o Counts) {
	c.Micros += o.Micros
	for i, n := range o.Buckets {
		c.Buckets[i] += n
	}
}

// Since returns what was counted after an earlier snapshot. If the histogram has started anew
// meanwhile, that is all of c.
func (c Counts) Since(earlier Counts) Counts {
	d := Counts{Micros: c.Micros - min(earlier.Micros, c.Micros)}
	for i, n := range earlier.Buckets {
		if n > c.Buckets[i] {
			return c
		}
		d.Buckets[i] = c.Buckets[i] - n
	}
	return d
}

// Count is how many durations were counted.
func (c Counts) Count() (n uint64) {
	for _, b := range c.Buckets {
		n += b
	}
	return n
}

// Quantile returns the bound of the bucket that has the quantile q, 0 without any counts.
func (c Counts) Quantile(q float64) time.Duration {
	rank, seen := q*float64(c.Count()), uint64(0)
	for i, n := range c.Buckets {
		if seen += n; n > 0 && float64(seen) >= rank {
			return Bound(i)
		}
	}
	return 0
}
