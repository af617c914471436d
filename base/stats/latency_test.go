// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stats

import (
	"testing"
	"time"
)

func TestBuckets(t *testing.T) {
	for d, want := range map[time.Duration]int{
		-1: 0, 0: 0, 1000: 0, 1001: 1, 2000: 1, 2001: 2, Bound(26): 26, Bound(26) + 1: 27, 1000 * time.Hour: 27,
	} {
		var h Histogram
		h.Observe(d)
		if h.Counts().Buckets[want] != 1 {
			t.Errorf("%v is not in bucket %d: %v", d, want, h.Counts())
		}
	}
}

func TestSince(t *testing.T) {
	var h Histogram
	h.Observe(time.Hour)
	before := h.Counts()
	for range 99 {
		h.Observe(3 * time.Microsecond)
	}
	h.Observe(time.Millisecond)
	c := h.Counts().Since(before)
	if c.Count() != 100 || c.Micros != 1297 || c.Quantile(0.99) != Bound(2) || c.Quantile(1) != Bound(10) {
		t.Errorf("%+v", c)
	}
	if anew := before.Since(h.Counts()); anew != before {
		t.Errorf("after a new start: %+v", anew)
	}
}
