// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package testenv

import "testing"

// WantCounts fails the test unless each counter that want names exists and has that value.
func WantCounts(t testing.TB, got, want map[string]uint64) {
	t.Helper()
	for name, n := range want {
		if is, ok := got[name]; !ok {
			t.Errorf("there is no counter %s", name)
		} else if is != n {
			t.Errorf("counter %s is %d, want %d", name, is, n)
		}
	}
}
