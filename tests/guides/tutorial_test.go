// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package guides

import (
	"path/filepath"
	"testing"

	. "scoutfs/tests/harness"
)

// TestTutorial types the commands of doc/start/tutorial.md into one shell. Each must succeed, and
// print what the page shows. The page itself checks the volume at its end.
func TestTutorial(t *testing.T) {
	dir := filepath.Join(OpenDir(t), "tutorial")
	t.Cleanup((&Volume{T: t, Mnt: dir + "/mnt", Run: RunDir}).End)
	RunPage(t, "../doc/start/tutorial.md", "/var/tmp/tutorial", dir)
}
