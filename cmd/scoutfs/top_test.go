// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import "testing"

// TestClip: no line wraps, and no figure is cut in two.
func TestClip(t *testing.T) {
	got := clip("OP  P99\nread  450us\näöü  1.0s  2\na-very-long-name\nbelow\n", 4, 9)
	if want := "OP  P99\nread \näöü  1.0s\na-very-lo\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
