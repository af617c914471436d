// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"math/rand/v2"
	"slices"
	"testing"

	"scoutfs/format"
)

func (n *node) keysInOrder(t *testing.T) (keys []format.Key) {
	t.Helper()
	if err := VerifyBlock(n[:]); err != nil {
		t.Fatal(err)
	}
	for slot := n.first(); slot != 0; slot = n.next(slot) {
		keys = append(keys, n.item(slot).Key)
	}
	return keys
}

func sortKeys(keys []format.Key) {
	slices.SortFunc(keys, func(a, b format.Key) int { return a.Compare(&b) })
}

// TestLinkAndMove appends any number of items between those of a block, and then splits it.
func TestLinkAndMove(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for count := range 200 {
		n, other := fillNode(0, rng.IntN(200), rng), newTestNode(0)
		var added []format.Key
		for i := range count {
			added = append(added, *testKey(1<<30 + i))
		}
		sortKeys(added)
		want := append(n.keysInOrder(t), added...)
		sortKeys(want)
		for _, k := range added {
			n.append(home(&k), &k, 1, 0, testValue(8))
		}
		n.link(count)
		if got := n.keysInOrder(t); !slices.Equal(got, want) {
			t.Fatalf("after %d appended items the keys are %v, want %v", count, got, want)
		}
		left, right, greatest := other, n, count%2 == 0
		if greatest {
			left, right = right, left
		}
		other.moveItems(n, rng.IntN(int(n.hdr().TotalItemBytes)+1), greatest)
		if got := append(left.keysInOrder(t), right.keysInOrder(t)...); !slices.Equal(got, want) {
			t.Fatalf("after split %d the keys are %v, want %v", count, got, want)
		}
		n.freeForTest()
		other.freeForTest()
	}
}
