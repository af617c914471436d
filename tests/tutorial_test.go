// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"path/filepath"
	"testing"
)

// TestTutorial types the commands of doc/start/tutorial.md into one shell. Each must succeed, and
// print what the page shows. The page itself checks the volume at its end.
func TestTutorial(t *testing.T) {
	dir := filepath.Join(openDir(t), "tutorial")
	t.Cleanup((&volume{t: t, mnt: dir + "/mnt", run: runDir}).end)
	runPage(t, "../doc/start/tutorial.md", "/var/tmp/tutorial", dir)
}
