// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package blockset

import (
	"math/rand/v2"
	"slices"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// TestBlockSet compares the set with an array.
func TestBlockSet(t *testing.T) {
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	for range 200 {
		blocks := 1 + rng.Uint64N(200000)
		set, model := New(blocks), make([]bool, blocks)
		for range rng.IntN(40) {
			start := rng.Uint64N(blocks)
			n := 1 + rng.Uint64N(min(blocks-start, 1<<rng.IntN(18)))
			if rng.IntN(4) == 0 {
				start, n = start&^(1<<15-1), min(1<<15, blocks-start&^(1<<15-1))
			}
			fresh := !slices.Contains(model[start:start+n], true)
			if set.HasAny(start, n) == fresh {
				t.Fatalf("%d blocks from %d on: not %t", n, start, fresh)
			}
			set.Add(start, n)
			for i := range n {
				model[start+i] = true
			}
		}
		first := rng.Uint64N(blocks)
		var want [][2]uint64
		for at := first; at < blocks; at++ {
			switch {
			case model[at]:
			case len(want) > 0 && want[len(want)-1][0]+want[len(want)-1][1] == at:
				want[len(want)-1][1]++
			default:
				want = append(want, [2]uint64{at, 1})
			}
		}
		var got [][2]uint64
		for start, n := range set.Runs(first, blocks+100, false) {
			got = append(got, [2]uint64{start, n})
		}
		if !slices.Equal(got, want) {
			t.Fatalf("gaps %v, want %v", got, want)
		}
	}
}
