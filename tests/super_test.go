// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"strings"
	"testing"

	"scoutfs/block"
)

// A mount continues after a torn write of the super block. Other damage needs a repair.
func TestTornAndDamagedSuper(t *testing.T) {
	v := newVolume(t)
	v.mount()
	old := peek(t, v.meta, block.SuperOff, 512)
	v.sh("echo kept > file")
	v.umount()
	poke(t, v.meta, block.SuperOff, old)
	v.mount()
	v.sh("grep -q kept file")
	if !strings.Contains(v.log(), "torn the last write of the super block") {
		t.Error("the log does not mention the torn write")
	}
	v.umount()
	for _, device := range []string{v.meta, v.data} {
		poke(t, device, block.SuperOff+600, []byte("XYZW"))
	}
	if out, err := v.scoutfs("check", "--repair", "--yes", v.meta, v.data); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	v.mount()
	v.sh("grep -q kept file")
}
