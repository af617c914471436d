// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package testenv gives tests what depends on how they are run: the seeds of random tests, their
// size under -short, and the needs that the host must meet.
//
// A test on a host that lacks what it needs is skipped, but fails with CI=true: .ci/run provides
// for these needs, and must not pass without the test.
package testenv

import (
	"os"
	"testing"
)

// Missing ends the test. It formats the reason as [testing.T.Skipf] does.
func Missing(t testing.TB, format string, args ...any) {
	t.Helper()
	if os.Getenv("CI") == "true" {
		t.Fatalf(format, args...)
	}
	t.Skipf(format, args...)
}

// NeedRoot ends the test unless it runs as root.
func NeedRoot(t testing.TB) {
	t.Helper()
	if os.Getuid() != 0 {
		Missing(t, "needs root")
	}
}

// NeedFUSE ends the test unless it can mount FUSE file systems.
func NeedFUSE(t testing.TB) {
	t.Helper()
	NeedRoot(t)
	if _, err := os.Stat("/dev/fuse"); err != nil {
		Missing(t, "needs FUSE: %v", err)
	}
}
