// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testenv

import (
	"testing"

	"scoutfs/base/invariants"
)

// Slow skips the test under -short, which `make test` uses. Prefer [Size] where a smaller form of
// the test is still useful.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
}

// Size returns how much a slow test does: full, or short under -short.
func Size[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

// Bulk returns how often a test repeats one kind of random case: n, or a fifth of n under -short
// and in builds with invariants or the race detector, where each repetition is slow. With FULL=1,
// `make test` runs all n.
func Bulk(n int) int {
	if invariants.Enabled || testing.Short() {
		return max(1, n/5)
	}
	return n
}
