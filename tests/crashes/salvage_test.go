// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"strings"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// After a mount, all new files are in log trees. The block that lists those is damaged.
func TestSalvageOfLogTrees(t *testing.T) {
	v := NewVolume(t)
	v.Mount()
	v.Sh("mkdir dir; for i in $(seq 100); do echo $i > dir/$i; done; sha256sum dir/* > sums")
	if out, err := v.Scoutfs("check", "--salvage", "--yes", v.Meta, v.Data); err == nil {
		t.Fatalf("the salvage of a mounted volume says: %s", out)
	}
	v.Umount()
	super, _ := format.Load[format.Super](Peek(t, v.Meta, block.SuperOff, format.SmallSize))
	Poke(t, v.Meta, int64(super.LogsRoot.Ref.Blkno)<<format.LargeShift+600, []byte("XYZW"))

	for _, step := range []struct {
		args []string
		says string
	}{
		{[]string{"find", v.Meta}, "--salvage"},
		{[]string{"check", v.Meta, v.Data}, "--salvage"},
		{[]string{"check", "--salvage", v.Meta, v.Data}, "nothing was changed"},
	} {
		if out, err := v.Scoutfs(step.args...); err == nil || !strings.Contains(out, step.says) {
			t.Fatalf("%q must fail and say %q: %v: %s", step.args, step.says, err, out)
		}
	}
	if out, err := v.Scoutfs("check", "--salvage", "--yes", v.Meta, v.Data); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	v.Mount()
	v.Sh("sha256sum --quiet -c sums && echo more > new")
}
