// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testenv

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
)

// failedSeeds holds the seeds that have found a fault, by the full name of the test or subtest that
// asks for them. They join the fixed list of that test. Say beside each seed what it found.
var failedSeeds = map[string][]uint64{
	"TestBothVersionsLost": {300969990}, // a renamed file came back as restored, under its old name
}

// seedLimit keeps seeds short enough to type.
const seedLimit = 1_000_000_000

// Seeds returns the seeds of a random test, and logs how to repeat them. The environment chooses:
//
//	(nothing)   the test's entries in failedSeeds, then n seeds that follow from the test's name
//	SEED=123    that seed alone
//	SEED=fresh  n new seeds
//	RUNS=50     that many seeds instead of n; with SEED=123 they count up from 123
//
// No seed is 0 unless SEED says so.
func Seeds(t testing.TB, n int) []uint64 {
	t.Helper()
	list, err := chooseSeeds(t.Name(), n, os.Getenv("SEED"), os.Getenv("RUNS"), failedSeeds[t.Name()])
	if err != nil {
		t.Fatal(err)
	}
	if len(list) == 1 {
		t.Logf("repeat with SEED=%d", list[0])
	} else if len(list) > 1 {
		t.Logf("%d seeds, from %d to %d; repeat one with SEED=", len(list), list[0], list[len(list)-1])
	}
	return list
}

// Seed is [Seeds] for a test that runs one seed, and ignores RUNS. An entry in failedSeeds replaces
// the fixed seed. Unless SEED=fresh, each call by the same test or subtest returns the same seed.
func Seed(t testing.TB) uint64 {
	t.Helper()
	failed := failedSeeds[t.Name()]
	if len(failed) > 1 {
		t.Fatalf("%d seeds have failed in this test, but it runs only one: use testenv.Seeds", len(failed))
	}
	list, err := chooseSeeds(t.Name(), 1, os.Getenv("SEED"), "", failed)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("repeat with SEED=%d", list[0])
	return list[0]
}

// Rand returns a generator that starts from [Seed].
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(Seed(t), 0))
}

// chooseSeeds applies the values of SEED and RUNS to a test that wants n seeds.
func chooseSeeds(test string, n int, seed, runs string, failed []uint64) ([]uint64, error) {
	var list []uint64
	var first uint64
	var err error
	switch seed {
	case "":
		h := fnv.New64a()
		h.Write([]byte(test))
		first = 1 + h.Sum64()%seedLimit
		list = slices.Clone(failed)
	case "fresh":
		first = 1 + rand.Uint64N(seedLimit)
	default:
		if first, err = strconv.ParseUint(seed, 0, 64); err != nil {
			return nil, fmt.Errorf("SEED=%s is neither a number nor \"fresh\"", seed)
		}
		n = 1
	}
	if runs != "" {
		if n, err = strconv.Atoi(runs); err != nil || n < 1 {
			return nil, fmt.Errorf("RUNS=%s is not a positive number", runs)
		}
	}
	for i := range uint64(n) {
		list = append(list, first+i)
	}
	return list, nil
}
