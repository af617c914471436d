// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestSpans compares the sets with a bitmap.
func TestSpans(t *testing.T) {
	bitsOf := func(s spans) (bits uint64) {
		for _, x := range s {
			bits |= 1<<x.to - 1<<x.from
		}
		return bits
	}
	rng := rand.New(rand.NewPCG(1, 2))
	var set spans
	var want uint64
	for range 10_000 {
		from := rng.Uint64N(50)
		x := span{from, from + 1 + rng.Uint64N(8)}
		if got := set.within(x); bitsOf(got) != want&bitsOf(spans{x}) || slices.ContainsFunc(got, span.isEmpty) {
			t.Fatalf("%v within %v is %v", set, x, got)
		}
		if rng.IntN(2) == 0 {
			set.add(x)
			want |= bitsOf(spans{x})
		} else {
			set.remove(x)
			want &^= bitsOf(spans{x})
		}
		for i := range set {
			if set[i].isEmpty() || i > 0 && set[i-1].to >= set[i].from {
				t.Fatalf("%v is not in order", set)
			}
		}
		if bitsOf(set) != want {
			t.Fatalf("after %v the set is %v, want %b", x, set, want)
		}
	}
}
