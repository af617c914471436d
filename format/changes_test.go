// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format_test

import (
	"math"
	"testing"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// The model is a set of chunks.
func TestChangesAgainstModel(t *testing.T) {
	const chunks = 3000
	rng := testenv.Rand(t)
	for range 20 {
		c, changed, additions := format.AppendChanges(nil, 7), map[uint64]bool{}, 0
		for !c.Covers(0, math.MaxUint64) {
			off := rng.Uint64N(chunks * format.ChunkSize)
			end := off + 1 + rng.Uint64N(3*format.ChunkSize)
			var isExact bool
			c, isExact = c.Add(off, end)
			additions++
			for n := off / format.ChunkSize; n <= (end-1)/format.ChunkSize; n++ {
				changed[n] = true
			}
			if isExact != (additions <= format.ExactChanges) || !c.Covers(off, end) || !c.Reaches(7) || c.Reaches(8) {
				t.Fatalf("addition %d gives %x, exact: %t", additions, c, isExact)
			}
			for n := range uint64(chunks) {
				has := c.Touches(n*format.ChunkSize, (n+1)*format.ChunkSize)
				if has != changed[n] && (isExact || !has) {
					t.Fatalf("after addition %d, chunk %d counts as changed: %t", additions, n, has)
				}
			}
		}
		if additions != format.ExactChanges+32 {
			t.Errorf("%d additions cover everything", additions)
		}
	}
	if format.XattrParts(len(format.ChangesName), format.MaxChangesSize) != 1 {
		t.Error("the largest record needs more than one item")
	}
}

func TestDamageText(t *testing.T) {
	for text, d := range map[string]format.Damage{
		"7": {Version: 7}, "7 4096": {Version: 7, Replaced: 4096}, "7 0 undecided": {Version: 7, NeedsDecision: true},
	} {
		if d.String() != text || format.ParseDamage(text) != d {
			t.Errorf("%q is %+v, and %+v is %q", text, format.ParseDamage(text), d, d)
		}
	}
}
