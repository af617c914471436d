// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"strings"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
)

// After a mount, all new files are in log trees. The block that lists those is damaged.
func TestSalvageOfLogTrees(t *testing.T) {
	v := newVolume(t)
	v.mount()
	v.sh("mkdir dir; for i in $(seq 100); do echo $i > dir/$i; done; sha256sum dir/* > sums")
	if out, err := v.scoutfs("check", "--salvage", "--yes", v.meta, v.data); err == nil {
		t.Fatalf("the salvage of a mounted volume says: %s", out)
	}
	v.umount()
	super, _ := format.Load[format.Super](peek(t, v.meta, block.SuperOff, format.SmallSize))
	poke(t, v.meta, int64(super.LogsRoot.Ref.Blkno)<<format.LargeShift+600, []byte("XYZW"))

	for _, step := range []struct {
		args []string
		says string
	}{
		{[]string{"find", v.meta}, "--salvage"},
		{[]string{"check", v.meta, v.data}, "--salvage"},
		{[]string{"check", "--salvage", v.meta, v.data}, "nothing was changed"},
	} {
		if out, err := v.scoutfs(step.args...); err == nil || !strings.Contains(out, step.says) {
			t.Fatalf("%q must fail and say %q: %v: %s", step.args, step.says, err, out)
		}
	}
	if out, err := v.scoutfs("check", "--salvage", "--yes", v.meta, v.data); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	v.mount()
	v.sh("sha256sum --quiet -c sums && echo more > new")
}
