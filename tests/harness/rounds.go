// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// Number is an environment variable, or a default: SCOUTFS_ROUNDS is how often random tests
// repeat.
func Number(t *testing.T, name string, other uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return other
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// Rounds is how often a random test repeats.
func Rounds(t *testing.T) int { return int(Number(t, "SCOUTFS_ROUNDS", testenv.Size[uint64](3, 1))) }

// Seeded returns a generator, and logs how to repeat it.
func Seeded(t *testing.T) (uint64, *rand.Rand) {
	t.Helper()
	seed := testenv.Seed(t)
	return seed, rand.New(rand.NewPCG(seed, 0))
}
