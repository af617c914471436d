// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testenv

import "testing"

// Slow skips the test under -short, which `make quick` uses. Prefer [Size] where a smaller form of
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
