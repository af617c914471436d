// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"strings"
	"testing"

	"scoutfs/block"
	. "scoutfs/tests/harness"
)

// A mount continues after a torn write of the super block. Other damage needs a repair.
func TestTornAndDamagedSuper(t *testing.T) {
	v := NewVolume(t)
	v.Mount()
	old := Peek(t, v.Meta, block.SuperOff, 512)
	v.Sh("echo kept > file")
	v.Umount()
	Poke(t, v.Meta, block.SuperOff, old)
	v.Mount()
	v.Sh("grep -q kept file")
	if !strings.Contains(v.Log(), "torn the last write of the super block") {
		t.Error("the log does not mention the torn write")
	}
	v.Umount()
	for _, device := range []string{v.Meta, v.Data} {
		Poke(t, device, block.SuperOff+600, []byte("XYZW"))
	}
	if out, err := v.Scoutfs("check", "--repair", "--yes", v.Meta, v.Data); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	v.Mount()
	v.Sh("grep -q kept file")
}
