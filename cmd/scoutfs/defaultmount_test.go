// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strings"
	"testing"

	"scoutfs/cmd/cmdline"
)

// TestEachCommandWithMountDecides makes the author of a new command decide whether it may guess.
func TestEachCommandWithMountDecides(t *testing.T) {
	changes := []string{
		"archive cancel", "archive drill", "archive dump", "archive init", "archive repack", "archive restore",
		"archive run", "archive scrub", "archive verify", "change-quorum-config", "data-wait-err", "free-prealloc",
		"archive pause", "archive resume",
		"quota-add", "quota-del", "quota-restore", "quota-wipe", "resize-devices", "umount", "upgrade",
	}
	// These take all mounts, or need a file.
	others := []string{"health", "fence", "archive read-unchecked", "archive accept"}
	var known []string
	for _, c := range cmdline.Documented(newRootCommand()) {
		name := commandName(c)
		known = append(known, name)
		guesses := slices.Contains(findsMount, name)
		refrains := slices.Contains(changes, name) || slices.Contains(others, name)
		if c.Flags().Lookup("path") != nil && guesses == refrains {
			t.Errorf("%s belongs either in findsMount or in a list of this test", name)
		}
		if strings.Contains(c.Long, defaultMountHelp) != guesses {
			t.Errorf("the help of %s is wrong about the default mount", name)
		}
	}
	for _, name := range findsMount {
		if !slices.Contains(known, name) {
			t.Errorf("there is no command %s", name)
		}
	}
}
