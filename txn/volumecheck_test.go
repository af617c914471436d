// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn_test

import (
	"slices"
	"testing"

	"scoutfs/offline/check"
)

// structure is how many of the checker's rules hold for any items.
const structure = 24

// notStructure are the exceptions: quorum blocks of running mounts, lengths of items,
// and the mounts that the server knows.
var notStructure = map[int]bool{5: true, 13: true, 23: true}

// checkVolume runs the offline checker, without some of its rules.
func checkVolume(t testing.TB, d disks, without ...int) {
	t.Helper()
	r, err := check.Run(ctx, d.meta, d.data, check.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range r.Findings {
		if f.Rule <= structure && f.Severity != check.Oddity && !notStructure[f.Rule] &&
			!slices.Contains(without, f.Rule) {
			t.Errorf("check: %v", f)
		}
	}
}
