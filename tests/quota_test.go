// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"strings"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// TestQuotaOnMounts limits the number of files on one mount. Another mount applies the rule as
// soon as it knows the total, and only while the rule exists.
func TestQuotaOnMounts(t *testing.T) {
	nodes := newCluster(t, 2)
	a, b := nodes[0], nodes[1]
	const rule = "  7 0,L,- 0,L,- 0,L,- I 1 C\n"
	a.sh("touch counted; setfattr -n scoutfs.totl.files.0.0.0 -v 1 counted")
	b.sh("mkdir before")
	a.must("quota-add", "-p", a.mnt, "-r", rule)
	if got := b.must("quota-list", "-p", b.mnt); got != rule {
		t.Errorf("rules on the other mount: %q", got)
	}
	for _, v := range nodes {
		testenv.Await(t, "creates fail", func() bool {
			out, err := v.trySh("mkdir $(mktemp -u dXXXXXXXX)")
			return err != nil && strings.Contains(out+err.Error(), "Disk quota exceeded")
		})
	}
	b.sh("echo data > before/../counted; ln counted link; mv link before") // no new files
	a.must("quota-wipe", "-p", a.mnt)
	b.sh("mkdir after; touch after/file")
	a.must("quota-add", "-p", a.mnt, "-r", strings.Replace(rule, "I", "D", 1))
	testenv.Await(t, "writes fail", func() bool {
		out, err := b.trySh("echo more >> counted")
		return err != nil && strings.Contains(out+err.Error(), "Disk quota exceeded")
	})
	a.sh("touch empty; setfattr -x scoutfs.totl.files.0.0.0 counted")
	testenv.Await(t, "writes work again", func() bool {
		_, err := b.trySh("echo more >> counted")
		return err == nil
	})
}
