// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"strings"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// TestQuotaOnMounts limits the number of files on one mount. Another mount applies the rule as
// soon as it knows the total, and only while the rule exists.
func TestQuotaOnMounts(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	const rule = "  7 0,L,- 0,L,- 0,L,- I 1 C\n"
	a.Sh("touch counted; setfattr -n scoutfs.totl.files.0.0.0 -v 1 counted")
	b.Sh("mkdir before")
	a.Must("quota-add", "-p", a.Mnt, "-r", rule)
	if got := b.Must("quota-list", "-p", b.Mnt); got != rule {
		t.Errorf("rules on the other mount: %q", got)
	}
	for _, v := range nodes {
		testenv.Await(t, "creates fail", func() bool {
			out, err := v.TrySh("mkdir $(mktemp -u dXXXXXXXX)")
			return err != nil && strings.Contains(out+err.Error(), "Disk quota exceeded")
		})
	}
	b.Sh("echo data > before/../counted; ln counted link; mv link before") // no new files
	a.Must("quota-wipe", "-p", a.Mnt)
	b.Sh("mkdir after; touch after/file")
	a.Must("quota-add", "-p", a.Mnt, "-r", strings.Replace(rule, "I", "D", 1))
	testenv.Await(t, "writes fail", func() bool {
		out, err := b.TrySh("echo more >> counted")
		return err != nil && strings.Contains(out+err.Error(), "Disk quota exceeded")
	})
	a.Sh("touch empty; setfattr -x scoutfs.totl.files.0.0.0 counted")
	testenv.Await(t, "writes work again", func() bool {
		_, err := b.TrySh("echo more >> counted")
		return err == nil
	})
}
