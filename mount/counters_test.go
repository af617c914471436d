// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"scoutfs/mount"
)

// The manual lists exactly those counters to which nothing adds, and the counters of the lower
// packages have the names of the original.
func TestCounterNames(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	m := v.open(v.options(0))
	mkfile(t, m, "a")
	must(t, m.Volume().Fsync(&root, 1))
	all, live := m.Counters(), m.LiveCounters()
	v.close(m)
	v.check()

	for _, name := range []string{"trans_commit_fsync", "item_create", "btree_walk", "forest_read_items"} {
		if live[name] == 0 {
			t.Errorf("%s is 0", name)
		}
	}
	for _, name := range mount.UnusedCounters() {
		if _, ok := live[name]; ok {
			t.Errorf("%s is listed as unused, but is counted", name)
		}
	}
	page, err := os.ReadFile("../doc/reference/interfaces.md")
	must(t, err)
	_, table, _ := strings.Cut(string(page), "| always 0 |")
	table, _, _ = strings.Cut(table, "\n\n")
	var listed []string
	for _, quoted := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(table, -1) {
		listed = append(listed, quoted[1])
	}
	slices.Sort(listed)
	if !slices.Equal(listed, mount.UnusedCounters()) || len(all) != len(live)+len(listed) {
		t.Errorf("doc/reference/interfaces.md lists as always 0\n%q\nand the code\n%q", listed, mount.UnusedCounters())
	}
}
