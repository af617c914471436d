// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"testing"

	"scoutfs/daemon"
)

// TestMain exits at once where a test has made the mount command start its daemon: the daemon is
// the test binary, and would run all tests again.
func TestMain(m *testing.M) {
	if daemon.ThisProgram().IsDaemon() {
		fmt.Fprintln(os.Stderr, "a test started a daemon")
		os.Exit(1)
	}
	_ = os.Setenv(mountPathEnv, ".") // no command may find a mount of the host that runs the tests
	os.Exit(m.Run())
}
