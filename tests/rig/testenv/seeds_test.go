// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testenv

import (
	"slices"
	"testing"
)

func TestChooseSeeds(t *testing.T) {
	const fixed = 234914957 // follows from the name "TestA"
	for _, c := range []struct {
		seed, runs string
		want       []uint64 // nil: an error
	}{
		{"", "", []uint64{7, fixed, fixed + 1}},
		{"", "3", []uint64{7, fixed, fixed + 1, fixed + 2}},
		{"123", "", []uint64{123}},
		{"0x10", "2", []uint64{16, 17}},
		{"new", "", nil},
		{"", "0", nil},
		{"", "many", nil},
	} {
		got, err := chooseSeeds("TestA", 2, c.seed, c.runs, []uint64{7})
		if !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("SEED=%s RUNS=%s: %v, %v; want %v", c.seed, c.runs, got, err, c.want)
		}
	}
}

func TestSeedsDiffer(t *testing.T) {
	first := func(test, seed string) uint64 {
		list, err := chooseSeeds(test, 2, seed, "", nil)
		if err != nil || len(list) != 2 {
			t.Fatal(list, err)
		}
		return list[0]
	}
	if first("TestA/x", "") == first("TestA/y", "") {
		t.Error("two subtests have the same fixed seeds")
	}
	drawn := map[uint64]bool{}
	for range 3 {
		drawn[first("TestA", "fresh")] = true
	}
	if len(drawn) == 1 {
		t.Error("fresh seeds repeat")
	}
}

func TestSeedIgnoresRuns(t *testing.T) {
	t.Setenv("SEED", "5")
	t.Setenv("RUNS", "2")
	if one, all := Seed(t), Seeds(t, 9); one != 5 || !slices.Equal(all, []uint64{5, 6}) {
		t.Errorf("Seed %d, Seeds %v", one, all)
	}
}
