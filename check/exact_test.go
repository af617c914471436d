// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"scoutfs/check"
	"scoutfs/format"
	"scoutfs/internal/test/testenv"
)

// Digests suffice for a whole volume, and an exact reading has the same result.
func TestDigestsSuffice(t *testing.T) {
	for _, version := range []uint64{1, 2} {
		v := rich(t, version)
		quick, err := check.RunOnce(t.Context(), v.meta, v.data, false)
		must(t, err)
		exact, err := check.RunOnce(t.Context(), v.meta, v.data, true)
		must(t, err)
		if quick == nil || !reflect.DeepEqual(quick, exact) {
			t.Errorf("version %d: with digests %+v\nexactly %+v", version, quick, exact)
		}
	}
}

// TestBlockSet compares the set with an array.
func TestBlockSet(t *testing.T) {
	seed := testenv.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	for range 200 {
		blocks := 1 + rng.Uint64N(200000)
		set, model := check.NewBlockSet(blocks), make([]bool, blocks)
		for range rng.IntN(40) {
			start := rng.Uint64N(blocks)
			n := 1 + rng.Uint64N(min(blocks-start, 1<<rng.IntN(18)))
			if rng.IntN(4) == 0 {
				start, n = start&^(1<<15-1), min(1<<15, blocks-start&^(1<<15-1))
			}
			fresh := !slices.Contains(model[start:start+n], true)
			if set.Add(start, n) != fresh {
				t.Fatalf("%d blocks from %d on: not %t", n, start, fresh)
			}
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
		if got := set.Gaps(first, blocks+uint64(format.FirstDataBlkno)); !slices.Equal(got, want) {
			t.Fatalf("gaps %v, want %v", got, want)
		}
	}
}
